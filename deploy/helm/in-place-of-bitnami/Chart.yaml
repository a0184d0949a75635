# An example: APISIX and Milvus, each with Moonraft in place of Bitnami's etcd chart. Each alias is a store of its own.
apiVersion: v2
name: platform
version: 1.0.0
dependencies:
  - {name: apisix, version: 2.14.0, repository: "https://apache.github.io/apisix-helm-chart"}
  - {name: milvus, version: 5.0.19, repository: "https://zilliztech.github.io/milvus-helm"}
  - {name: moonraft, alias: gateway-store, version: 0.9.0, repository: "file://../moonraft"}
  - {name: moonraft, alias: vector-store, version: 0.9.0, repository: "file://../moonraft"}

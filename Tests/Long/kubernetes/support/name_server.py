"""The lab's DNS. It answers the names of Services and of their pods with the ready endpoints, as CoreDNS does for a
headless Service.

    name_server.py OWN_ADDRESS API_SERVER_ADDRESS PKI_DIRECTORY
"""

import json
import socket
import ssl
import struct
import sys
import threading
import time
import urllib.request

TYPE_A, CLASS_INTERNET, TTL_SECONDS = 1, 1, 5
FOUND, NO_SUCH_NAME = 0x8580, 0x8583
HEADER_BYTES = 12
POINTER_TO_QUESTION = 0xC000 | HEADER_BYTES


def endpoint_slices(api_server, pki):
    context = ssl.create_default_context(cafile=f"{pki}/ca.crt")
    context.load_cert_chain(f"{pki}/apiserver-kubelet-client.crt", f"{pki}/apiserver-kubelet-client.key")
    url = f"https://{api_server}:6443/apis/discovery.k8s.io/v1/endpointslices"
    with urllib.request.urlopen(url, context=context, timeout=3) as response:
        return json.load(response)["items"]


def addresses_by_name(slices):
    names = {}
    for item in slices:
        metadata = item["metadata"]
        service = f"{metadata['labels']['kubernetes.io/service-name']}.{metadata['namespace']}.svc"
        for endpoint in item.get("endpoints") or []:
            if endpoint["conditions"].get("ready"):
                names.setdefault(service, []).extend(endpoint["addresses"])
                if "hostname" in endpoint:
                    names[f"{endpoint['hostname']}.{service}"] = endpoint["addresses"]
    return names


def response_to(query, names):
    labels, end = [], HEADER_BYTES
    while length := query[end]:
        labels.append(query[end + 1:end + 1 + length].decode().lower())
        end += 1 + length
    (wanted_type,) = struct.unpack_from(">H", query, end + 1)
    question = query[HEADER_BYTES:end + 5]

    addresses = names.get(".".join(labels).removesuffix(".cluster.local"), [])
    records = [
        struct.pack(">HHHIH", POINTER_TO_QUESTION, TYPE_A, CLASS_INTERNET, TTL_SECONDS, 4) + socket.inet_aton(address)
        for address in addresses if wanted_type == TYPE_A]
    header = query[:2] + struct.pack(">5H", FOUND if addresses else NO_SUCH_NAME, 1, len(records), 0, 0)
    return header + question + b"".join(records)


def main(own_address, api_server, pki):
    names = {}

    def follow_endpoints():
        nonlocal names
        while True:
            try:
                names = addresses_by_name(endpoint_slices(api_server, pki))
            except Exception as error:
                print(f"keeping the last names: {error}", flush=True)
            time.sleep(0.5)
    threading.Thread(target=follow_endpoints, daemon=True).start()

    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind((own_address, 53))
    while True:
        query, client = server.recvfrom(512)
        server.sendto(response_to(query, names), client)


main(*sys.argv[1:])

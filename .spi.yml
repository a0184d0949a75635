version: 1
builder:
  configs:
    - documentation_targets: [Moonraft]
      target: Moonraft
      scheme: Moonraft

name: Bug
description: Moonraft does something other than its documents or etcd say.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Please report a vulnerability privately, as SECURITY.md says.
  - type: input
    attributes:
      label: Version
      description: The first line of `moonraft version`, and the client with its version.
    validations: {required: true}
  - type: textarea
    attributes:
      label: What did you do, what did you expect, and what happened?
    validations: {required: true}
  - type: textarea
    attributes:
      label: Diagnosis
      description: >-
        Attach the archive of `moonctl doctor --bundle report.tar.gz`. It has no keys, values or secrets, but it names your
        members, users and addresses. Log lines can name keys, so read them before you paste them.

name: Feature
description: Something that you need and Moonraft cannot do.
labels: [enhancement]
body:
  - type: textarea
    attributes:
      label: What do you want to achieve?
      description: Describe the problem, rather than the solution.
    validations: {required: true}
  - type: textarea
    attributes:
      label: What do you do instead today?
      description: If you have tried a plugin, say what stopped it.

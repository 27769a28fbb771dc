name: Bug report
description: Something does not work as the manual says.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: >-
        Issues are public, so leave out keys, tokens and personal data. To report a vulnerability, use
        **Report a vulnerability** on the Security tab instead.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: If there was an error, include its `code` and its whole message.
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: How can we reproduce it?
      description: A short program or a few commands help most.
    validations:
      required: true
  - type: dropdown
    id: mode
    attributes:
      label: How do you run Tetralog?
      multiple: true
      options:
        - Embedded in one process
        - Shared between processes
        - As a server, or connected to one
        - As a cluster on PostgreSQL
        - As a cluster on NATS
  - type: textarea
    id: platform
    attributes:
      label: Output of the platform check
      description: >-
        On the affected machine, run `node node_modules/tetralog/drill/main.mjs` in your project, or
        `node drill/main.mjs` in a clone. It takes a few seconds, and writes only to a temporary folder. Paste all of its
        output, even if it passes, because it names your versions and your system.
      render: text
    validations:
      required: true

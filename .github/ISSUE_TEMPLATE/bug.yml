name: Bug report
description: Report behaviour that differs from the manual. For a vulnerability, follow the security policy instead.
body:
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the error's code and complete message.
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: How can we reproduce it?
      description: A short program or a list of commands is best.
  - type: input
    id: versions
    attributes:
      label: Versions
      description: Name the versions of the client, the nodes, Node.js and the operating system.
    validations:
      required: true
  - type: textarea
    id: logs
    attributes:
      label: Status and logs
      description: Paste the output of `keyval status` and the nodes' logs from that time, without confidential keys.
      render: text

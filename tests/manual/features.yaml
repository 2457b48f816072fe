# The chart values for docs/reference/permissions.md: every feature that has roles.
ovn: {members: [192.0.2.1]}
ipsec: {enabled: true}
speaker: {enabled: true, args: [--cluster-as=65000]}
webhook: {enabled: true}
flows: {enabled: true}
monitoring: {enabled: true}
interconnection: {globalServices: {enabled: true}}

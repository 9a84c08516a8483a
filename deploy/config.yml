# One of three equal nodes: this same file is on every host, as /etc/pontoon/config.yml. `pontoon setup` writes a shorter one,
# and the files that it names. Whenever a file there is new, let pontoon read it and nobody else:
#   chgrp -R pontoon /etc/pontoon && chmod -R g=rX,o= /etc/pontoon
version: 0.1

cluster:
  # The addresses or names of the three, this host among them: that is where the others reach it, by ports 7946 and 7947.
  # Where it is not, as behind translated addresses, set cluster.advertise. All three are needed once, to found the cluster.
  join: [192.0.2.11, 192.0.2.12, 192.0.2.13]
  secretfile: /etc/pontoon/secret
  # The state of this node alone. It must last.
  datadir: /var/lib/pontoon

storage:
  # One bucket for all nodes. Without keys here, the SDK's chain finds them (environment, files, instance role).
  s3:
    region: us-east-1
    bucket: my-layers

http:
  addr: :5000
  # Who connects through the balancer: believe its PROXY header, and nobody else's.
  proxyprotocol:
    trusted: [192.0.2.10/32]
  # For the name that clients use. Without the two the cluster issues one; `pontoon cluster ca` prints whom clients must trust then.
  tls:
    certificate: /etc/pontoon/tls.crt
    key: /etc/pontoon/tls.key

auth:
  htpasswd:
    realm: registry
    path: /etc/pontoon/htpasswd

log:
  formatter: json

# Layers that nothing needs are deleted from the bucket. These are the defaults; see `pontoon config keys`.
gc:
  schedule: "@every 6h"
  grace: 1h
  delay: 24h

# The metadata, as full snapshots and as the log, beside the layers. Another bucket outlives this one: backup.s3.bucket.
backup:
  schedule: "@daily"
  keep: 7
  keepfor: 168h

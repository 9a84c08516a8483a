# Example for three nodes. Use the same file on every host, as /etc/pontoon/config.yml. `pontoon setup` generates a shorter
# file and its secrets. After adding a file to that directory, restrict access to the group pontoon:
#   chgrp -R pontoon /etc/pontoon && chmod -R g=rX,o= /etc/pontoon
version: 0.1

cluster:
  # Addresses or names of all three nodes, including this one. They connect on ports 7946 and 7947.
  # Behind NAT, also set cluster.advertise. All three must be running to create the cluster.
  join: [192.0.2.11, 192.0.2.12, 192.0.2.13]
  secretfile: /etc/pontoon/secret
  # This node's metadata. The directory must be persistent.
  datadir: /var/lib/pontoon

storage:
  # One bucket for all nodes. Without keys, the AWS SDK uses the environment, its files or the instance role.
  s3:
    region: us-east-1
    bucket: my-layers

http:
  addr: :5000
  # Addresses of the load balancers. Only their PROXY protocol headers are trusted.
  proxyprotocol:
    trusted: [192.0.2.10/32]
  # Certificate for the name that clients use. If omitted, the cluster issues one, and clients must trust `pontoon cluster ca`.
  tls:
    certificate: /etc/pontoon/tls.crt
    key: /etc/pontoon/tls.key

auth:
  htpasswd:
    realm: registry
    path: /etc/pontoon/htpasswd

log:
  formatter: json

# Garbage collection deletes unused layers from the bucket. These are the defaults; see `pontoon config keys`.
gc:
  schedule: "@every 6h"
  grace: 1h
  delay: 24h

# Metadata backups (full backups and the log), by default in the same bucket. Set backup.s3.bucket to survive its loss.
backup:
  schedule: "@daily"
  keep: 7
  keepfor: 168h

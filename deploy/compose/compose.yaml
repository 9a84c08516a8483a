# Three nodes, an S3 server and HAProxy on one machine: `docker compose up --wait`, then push to 127.0.0.1:5000.
# It has neither TLS nor a login, so the port is published on loopback only. See "Docker Compose" in docs/admin/kubernetes.md.
name: pontoon

x-node: &node
  image: ${PONTOON_IMAGE:-ghcr.io/pontoon-registry/pontoon:latest}
  restart: unless-stopped
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 140s
  environment:
    REGISTRY_CLUSTER_JOIN: node1,node2,node3
    REGISTRY_CLUSTER_DATADIR: /var/lib/pontoon
    REGISTRY_CLUSTER_SECRETFILE: /secrets/cluster
    REGISTRY_STORAGE_S3_REGIONENDPOINT: http://s3:7070
    REGISTRY_STORAGE_S3_REGION: us-east-1
    REGISTRY_STORAGE_S3_FORCEPATHSTYLE: "true"
    REGISTRY_STORAGE_S3_BUCKET: layers
    REGISTRY_STORAGE_S3_ACCESSKEY: pontoon
    REGISTRY_STORAGE_S3_SECRETKEY_FILE: /secrets/s3
    REGISTRY_HTTP_ADDR: ":5000"
    REGISTRY_HTTP_TLS: none
    REGISTRY_AUTH: none
  healthcheck:
    test: [CMD, /usr/bin/pontoon, status]
    interval: 5s
    start_period: 2m
  depends_on:
    s3: {condition: service_healthy}
    trivy: {condition: service_completed_successfully, required: false}

services:
  node1:
    <<: *node
    hostname: node1
    volumes: ["node1:/var/lib/pontoon", "secrets:/secrets:ro", "trivy:/etc/pontoon:ro,nocopy"]
  node2:
    <<: *node
    hostname: node2
    volumes: ["node2:/var/lib/pontoon", "secrets:/secrets:ro", "trivy:/etc/pontoon:ro,nocopy"]
  node3:
    <<: *node
    hostname: node3
    volumes: ["node3:/var/lib/pontoon", "secrets:/secrets:ro", "trivy:/etc/pontoon:ro,nocopy"]

  # This image has a shell, so it also creates the bucket and the two secrets on its first start.
  s3:
    image: ghcr.io/versity/versitygw:v1.8.0
    restart: unless-stopped
    entrypoint:
      - /bin/sh
      - -ec
      - |
        umask 077
        for name in cluster s3; do
          [ -s /secrets/$$name ] || head -c 32 /dev/urandom | sha256sum | cut -c1-64 > /secrets/$$name
          chown 65532:65532 /secrets/$$name
        done
        mkdir -p /data/layers
        export ROOT_ACCESS_KEY=pontoon ROOT_SECRET_KEY="$$(cat /secrets/s3)"
        exec versitygw --port :7070 --health /health --keep-alive --quiet posix /data
    volumes: ["s3:/data", "secrets:/secrets"]
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:7070/health"]
      interval: 2s
      start_period: 1m

  # `--profile trivy` adds vulnerability scanning: see docs/admin/install-trivy.md. A profile cannot change other services, so this
  # one copies Trivy and its settings to the nodes' /etc/pontoon. Each node keeps the database in its own volume.
  trivy:
    profiles: [trivy]
    image: ${PONTOON_TRIVY_IMAGE:-ghcr.io/aquasecurity/trivy:0.70.0}
    network_mode: none
    cap_drop: [ALL]
    entrypoint:
      - /bin/sh
      - -ec
      - |
        cp -f /usr/local/bin/trivy /etc/pontoon/trivy
        cat > /etc/pontoon/config.yml <<'END'
        version: 0.1
        scan:
          scanners:
            - name: trivy
              trivy: /etc/pontoon/trivy
              env:
                TRIVY_DB_REPOSITORY: "${TRIVY_DB_REPOSITORY:-}"
                TRIVY_JAVA_DB_REPOSITORY: "${TRIVY_JAVA_DB_REPOSITORY:-}"
        END
    volumes: ["trivy:/etc/pontoon"]

  haproxy:
    image: docker.io/library/haproxy:3.2-alpine
    restart: unless-stopped
    command: [haproxy, -db, -f, /etc/haproxy.cfg]
    volumes: ["./haproxy.cfg:/etc/haproxy.cfg:ro,z"]
    ports: ["127.0.0.1:${PONTOON_PORT:-5000}:5000"]
    depends_on:
      node1: {condition: service_healthy}
      node2: {condition: service_healthy}
      node3: {condition: service_healthy}

volumes:
  node1:
  node2:
  node3:
  s3:
  secrets:
  trivy:

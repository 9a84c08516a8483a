module github.com/pontoon-registry/pontoon

go 1.27.3

require (
	connectrpc.com/connect v1.21.1 // the admin API: gRPC and JSON over HTTP from one definition
	filippo.io/age v1.4.0 // encrypted backups, in a format that the age program also reads
	github.com/Azure/azure-sdk-for-go/sdk/azcore v1.25.0 // Azure: requests and errors
	github.com/Azure/azure-sdk-for-go/sdk/azidentity v1.15.0 // Azure: service principals, managed identities and workload identities
	github.com/Azure/azure-sdk-for-go/sdk/storage/azblob v1.8.0 // the Azure Blob Storage client. Hold at v1.8.0: v1.8.1 adds Apache Arrow
	github.com/BurntSushi/toml v1.6.0 // the agent: reads containerd's hosts.toml and config.toml, and reports the order of tables
	github.com/CycloneDX/cyclonedx-go v0.12.0 // scanning: writes package lists; make release: the bill of materials
	github.com/KimMachineGun/automemlimit v1.0.2 // reads the memory limit from cgroups v1 and v2, however they are mounted
	github.com/anishathalye/porcupine v1.3.1 // tests: checks histories for linearizability
	github.com/aws/aws-sdk-go-v2 v1.52.1 // S3, with the standard AWS credential chain
	github.com/aws/aws-sdk-go-v2/config v1.34.9 // S3: profiles, roles, web identity
	github.com/aws/aws-sdk-go-v2/credentials v1.22.9 // S3: keys from the configuration file
	github.com/aws/aws-sdk-go-v2/service/ecr v1.72.6 // ECR logins: knows the endpoints of every partition, and the SDK's standard overrides
	github.com/aws/aws-sdk-go-v2/service/s3 v1.119.8 // the S3 client
	github.com/aws/aws-sdk-go-v2/service/sts v1.57.9 // ECR logins: assumes a role
	github.com/aws/smithy-go v1.35.0 // S3: error codes
	github.com/boombuler/barcode v1.2.0 // account totp enroll: the QR code in a terminal; otp uses it too
	github.com/bufbuild/protocompile v0.14.1 // make reference: reads the .proto files with their comments, without protoc or buf
	github.com/ccojocar/zxcvbn-go v1.0.4 // local users: only its list of common passwords
	github.com/cockroachdb/pebble/v2 v2.1.7 // the metadata store: ordered keys, cheap checkpoints, and recovery to a prefix of the writes without fsync
	github.com/digitorus/timestamp v0.0.0-20260914073129-b4b58b92aa51 // tests: a timestamp authority for Notation signatures
	github.com/docker/cli v29.10.2+incompatible // login: stores a secret as docker does, also through credential helpers
	github.com/envoyproxy/go-control-plane/envoy v1.40.1-0.20261014170222-9c4befd3c419 // tests: validates the Envoy configuration; the version is the one that grpc requires
	github.com/go-jose/go-jose/v4 v4.1.9 // registry tokens: accepts only the listed algorithms and rejects duplicate claims
	github.com/go-ldap/ldap/v3 v3.4.15 // LDAP authentication: paged searches, StartTLS, escaping
	github.com/go-logr/logr v1.4.4 // traces: the OpenTelemetry SDK logs through it
	github.com/google/go-containerregistry v0.22.1 // --registry: credentials from docker, its credential helpers and podman; tests: a widely used registry client
	github.com/hashicorp/go-hclog v1.6.3 // Raft logs through it; bridged to slog
	github.com/hashicorp/memberlist v0.6.0 // gossip. Hold at v0.6.0: v0.7.0 needs go-metrics v0.7.0, with which raft-boltdb does not build
	github.com/hashicorp/raft v1.7.3 // consensus. Hold at v1.7.3: v1.8.0 needs go-metrics v0.7.0, with which raft-boltdb does not build
	github.com/hashicorp/raft-autopilot v0.3.0 // promotes and removes Raft members safely; Pontoon supplies the choice of voters
	github.com/hashicorp/raft-boltdb/v2 v2.3.1 // stores the Raft log; limits the versions of raft and memberlist (see above)
	github.com/klauspost/compress v1.21.1 // backups and imported archives: zstd
	github.com/microcosm-cc/bluemonday v1.0.27 // READMEs in the console: sanitizes the rendered HTML against an allowlist, independently of the Markdown renderer
	github.com/minio/crc64nvme v1.1.1 // Azure's CRC-64 with vector instructions; hash/crc64 costs as much CPU time as SHA-256
	github.com/notaryproject/notation-core-go v1.3.0 // Notation signatures: JWS and COSE
	github.com/notaryproject/notation-go v1.3.2 // Notation signatures: evaluates trust policies as notation does
	github.com/notaryproject/tspclient-go v1.0.0 // tests: Notation's client for the timestamp authority
	github.com/oauth2-proxy/mockoidc v0.0.0-20261103160011-e06ed0b7cb7f // tests: an independent OIDC issuer for the browser flow
	github.com/opencontainers/go-digest v1.0.0 // digest syntax
	github.com/opencontainers/image-spec v1.1.1 // the types of manifests and indexes
	github.com/package-url/packageurl-go v0.1.7 // package search: parses and normalizes package URLs
	github.com/pires/go-proxyproto v0.16.0 // PROXY protocol, versions 1 and 2
	github.com/pquerna/otp v1.5.0 // local users: TOTP codes, otpauth URLs and QR codes
	github.com/prometheus/client_golang v1.25.0 // metrics
	github.com/prometheus/client_model v0.6.3 // tests: decodes metrics
	github.com/robfig/cron/v3 v3.0.1 // the schedule type in the first release's Go API; tests: schedules are due at the same times as in that release
	github.com/rogpeppe/go-internal v1.16.0 // tests: command-line scripts (testscript)
	github.com/santhosh-tekuri/jsonschema/v6 v6.0.3 // tests: an independent validator for the JSON Schema of pontoon apply
	github.com/sigstore/protobuf-specs v0.5.3-0.20261112181914-a84bc5ff572a // Cosign signatures: the bundle types; the version is the one that sigstore-go requires
	github.com/sigstore/sigstore-go v1.4.2 // keyless signatures: logs, timestamps, trusted roots
	github.com/sony/gobreaker/v2 v2.4.0 // the circuit breaker for the object store: small, no dependencies, supports two-step calls
	github.com/spf13/cobra v1.10.2 // the command line: help, completion and POSIX flags
	github.com/spf13/pflag v1.1.0 // cobra's flags, for flag aliases
	github.com/spiffe/go-spiffe/v2 v2.11.0 // SPIFFE IDs, bundles and X.509-SVIDs
	github.com/veraison/go-cose v1.3.0 // Notation signatures: limits the keys in a COSE envelope before Notation's library uses them
	github.com/yuin/goldmark v1.8.8 // READMEs in the console: CommonMark and tables, without dependencies, with replaceable parsers for our limits
	go.etcd.io/bbolt v1.5.1 // options for the Raft log file
	go.opentelemetry.io/otel v1.48.0 // traces: attributes and W3C trace context
	go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc v1.48.0 // traces: OTLP over gRPC
	go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp v1.48.0 // traces: OTLP over HTTP
	go.opentelemetry.io/otel/sdk v1.48.0 // traces: sampling, batching and the standard OTEL_* variables
	go.opentelemetry.io/otel/trace v1.48.0 // traces: the span API
	go.opentelemetry.io/proto/otlp v1.12.0 // tests: decodes exported spans
	go.uber.org/goleak v1.3.0 // tests: detects goroutine leaks
	go.yaml.in/yaml/v3 v3.0.6 // the configuration file, with line numbers for keys
	golang.org/x/crypto v0.62.0 // Argon2id and bcrypt for passwords; the ACME client
	golang.org/x/crypto/x509roots/fallback v0.0.0-20261222204925-9fdfd382df7f // make release: Mozilla's CA certificates for the image, identical on every machine. Update it before a release
	golang.org/x/net v0.65.0 // HTTP/2 server settings, and connection limits
	golang.org/x/oauth2 v0.38.0 // OIDC login: the authorization code flow and the device flow
	golang.org/x/sync v0.25.0 // errgroup, to wait for goroutines
	golang.org/x/sys v0.51.0 // peer credentials of the Unix socket, file locks, the time of a file server
	golang.org/x/term v0.49.0 // setup: terminal prompts, passwords without echo
	golang.org/x/text v0.45.0 // decodes user and secret files that Windows saved as UTF-16; normalization, and the characters of Unicode 15
	golang.org/x/time v0.16.0 // the rate limit for deletions
	google.golang.org/genproto/googleapis/rpc v0.0.0-20261221170044-6871568f69e5 // standard error details of the admin API
	google.golang.org/grpc v1.86.0 // node-to-node RPC
	google.golang.org/protobuf v1.36.12 // commands and rows
)

require (
	cel.dev/expr v0.25.3 // indirect
	filippo.io/edwards25519 v1.2.0 // indirect
	filippo.io/hpke v0.4.0 // indirect
	github.com/Azure/azure-sdk-for-go/sdk/internal v1.14.0 // indirect
	github.com/Azure/go-ntlmssp v0.1.1 // indirect
	github.com/AzureAD/microsoft-authentication-library-for-go v1.11.0 // indirect
	github.com/DataDog/zstd v1.5.7 // indirect
	github.com/ProtonMail/go-crypto v1.5.2 // indirect
	github.com/RaduBerinde/axisds v0.1.0 // indirect
	github.com/RaduBerinde/btreemap v0.0.0-20250419174037-3d62b7205d54 // indirect
	github.com/armon/go-metrics v0.4.1 // indirect
	github.com/asaskevich/govalidator v0.0.0-20230301143203-a9d515a09cc2 // indirect
	github.com/aws/aws-sdk-go-v2/aws/protocol/eventstream v1.8.5 // indirect
	github.com/aws/aws-sdk-go-v2/feature/ec2/imds v1.20.23 // indirect
	github.com/aws/aws-sdk-go-v2/internal/configsources v1.5.26 // indirect
	github.com/aws/aws-sdk-go-v2/internal/endpoints/v2 v2.8.26 // indirect
	github.com/aws/aws-sdk-go-v2/internal/v4a v1.5.26 // indirect
	github.com/aws/aws-sdk-go-v2/service/internal/accept-encoding v1.13.36 // indirect
	github.com/aws/aws-sdk-go-v2/service/internal/checksum v1.11.26 // indirect
	github.com/aws/aws-sdk-go-v2/service/internal/presigned-url v1.14.26 // indirect
	github.com/aws/aws-sdk-go-v2/service/internal/s3shared v1.21.7 // indirect
	github.com/aws/aws-sdk-go-v2/service/signin v1.16.9 // indirect
	github.com/aws/aws-sdk-go-v2/service/sso v1.41.9 // indirect
	github.com/aws/aws-sdk-go-v2/service/ssooidc v1.46.9 // indirect
	github.com/aymerick/douceur v0.2.0 // indirect
	github.com/beorn7/perks v1.0.1 // indirect
	github.com/boltdb/bolt v1.3.1 // indirect
	github.com/cenkalti/backoff/v5 v5.0.3 // indirect
	github.com/cenkalti/backoff/v7 v7.0.3 // indirect
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	github.com/cloudflare/circl v1.6.3 // indirect
	github.com/cncf/xds/go v0.0.0-20260202195803-dba9d589def2 // indirect
	github.com/cockroachdb/crlib v0.0.0-20241112164430-1264a2edc35b // indirect
	github.com/cockroachdb/errors v1.11.3 // indirect
	github.com/cockroachdb/logtags v0.0.0-20230118201751-21c54148d20b // indirect
	github.com/cockroachdb/redact v1.1.5 // indirect
	github.com/cockroachdb/swiss v0.0.0-20260820225851-333444432258 // indirect
	github.com/cockroachdb/tokenbucket v0.0.0-20230807174530-cc333fc44b06 // indirect
	github.com/cyberphone/json-canonicalization v0.0.0-20241213102144-19d51d7fe467 // indirect
	github.com/davecgh/go-spew v1.1.2-0.20180830191138-d8f796af33cc // indirect
	github.com/digitorus/pkcs7 v0.0.0-20260914070511-d678ea5ea03f // indirect
	github.com/docker/docker-credential-helpers v0.9.3 // indirect
	github.com/envoyproxy/protoc-gen-validate v1.3.3 // indirect
	github.com/fatih/color v1.18.0 // indirect
	github.com/fxamacker/cbor/v2 v2.9.1 // indirect
	github.com/getsentry/sentry-go v0.27.0 // indirect
	github.com/go-asn1-ber/asn1-ber v1.5.8 // indirect
	github.com/go-logr/stdr v1.2.2 // indirect
	github.com/go-openapi/analysis v1.0.2 // indirect
	github.com/go-openapi/errors v0.22.9 // indirect
	github.com/go-openapi/jsonpointer v1.0.3 // indirect
	github.com/go-openapi/jsonreference v1.0.3 // indirect
	github.com/go-openapi/loads v0.25.4 // indirect
	github.com/go-openapi/runtime v0.33.6 // indirect
	github.com/go-openapi/runtime/server-middleware v0.33.5 // indirect
	github.com/go-openapi/spec v1.0.2 // indirect
	github.com/go-openapi/strfmt v0.27.5 // indirect
	github.com/go-openapi/swag/conv v0.29.3 // indirect
	github.com/go-openapi/swag/fileutils v0.29.3 // indirect
	github.com/go-openapi/swag/jsonutils v0.29.3 // indirect
	github.com/go-openapi/swag/loading v0.29.2 // indirect
	github.com/go-openapi/swag/mangling v0.29.2 // indirect
	github.com/go-openapi/swag/pools v0.29.3 // indirect
	github.com/go-openapi/swag/stringutils v0.29.3 // indirect
	github.com/go-openapi/swag/typeutils v0.29.3 // indirect
	github.com/go-openapi/swag/yamlutils v0.29.2 // indirect
	github.com/go-openapi/validate v1.0.3 // indirect
	github.com/go-viper/mapstructure/v2 v2.5.0 // indirect
	github.com/gogo/protobuf v1.3.2 // indirect
	github.com/golang-jwt/jwt/v4 v4.5.2 // indirect
	github.com/golang-jwt/jwt/v5 v5.5.0 // indirect
	github.com/golang/snappy v1.0.0 // indirect
	github.com/google/btree v1.1.3 // indirect
	github.com/google/go-cmp v0.7.0 // indirect
	github.com/google/uuid v1.6.0 // indirect
	github.com/gorilla/css v1.0.1 // indirect
	github.com/grpc-ecosystem/grpc-gateway/v2 v2.34.0 // indirect
	github.com/hashicorp/errwrap v1.1.0 // indirect
	github.com/hashicorp/go-immutable-radix v1.3.1 // indirect
	github.com/hashicorp/go-metrics v0.6.0 // indirect
	github.com/hashicorp/go-msgpack/v2 v2.1.5 // indirect
	github.com/hashicorp/go-multierror v1.1.1 // indirect
	github.com/hashicorp/go-sockaddr v1.0.7 // indirect
	github.com/hashicorp/golang-lru v0.5.0 // indirect
	github.com/in-toto/attestation v1.2.0 // indirect
	github.com/in-toto/in-toto-golang v0.11.0 // indirect
	github.com/inconshreveable/mousetrap v1.1.0 // indirect
	github.com/jedisct1/go-minisign v0.0.0-20211028175153-1c139d1cc84b // indirect
	github.com/klauspost/cpuid/v2 v2.4.0 // indirect
	github.com/kr/pretty v0.3.1 // indirect
	github.com/kr/text v0.2.0 // indirect
	github.com/kylelemons/godebug v1.1.0 // indirect
	github.com/mattn/go-colorable v0.1.14 // indirect
	github.com/mattn/go-isatty v0.0.20 // indirect
	github.com/miekg/dns v1.1.72 // indirect
	github.com/minio/minlz v1.0.1-0.20250507153514-87eb42fe8882 // indirect
	github.com/munnerz/goautoneg v0.0.0-20191010083416-a7dc8b61c822 // indirect
	github.com/notaryproject/notation-plugin-framework-go v1.0.0 // indirect
	github.com/oklog/ulid/v2 v2.1.2 // indirect
	github.com/pandatix/go-abnf v0.5.5 // indirect
	github.com/pbnjay/memory v0.0.0-20210728143218-7b4eea64cf58 // indirect
	github.com/pkg/browser v0.0.0-20240102092130-5ac0b6a4141c // indirect
	github.com/pkg/errors v0.9.1 // indirect
	github.com/planetscale/vtprotobuf v0.6.1-0.20240319094008-0393e58bdf10 // indirect
	github.com/pmezard/go-difflib v1.0.1-0.20181226105442-5d4384ee4fb2 // indirect
	github.com/prometheus/common v0.74.0 // indirect
	github.com/prometheus/procfs v0.23.0 // indirect
	github.com/sassoftware/relic/v8 v8.2.0 // indirect
	github.com/sean-/seed v0.0.0-20170313163322-e2103e2c3529 // indirect
	github.com/secure-systems-lab/go-securesystemslib v0.11.1 // indirect
	github.com/shibumi/go-pathspec v1.3.0 // indirect
	github.com/sigstore/rekor v1.6.6 // indirect
	github.com/sigstore/rekor-tiles/v2 v2.4.11 // indirect
	github.com/sigstore/sigstore v1.11.4 // indirect
	github.com/sigstore/timestamp-authority/v2 v2.2.2 // indirect
	github.com/sirupsen/logrus v1.9.4 // indirect
	github.com/stretchr/objx v0.5.3 // indirect
	github.com/stretchr/testify v1.12.1 // indirect
	github.com/theupdateframework/go-tuf v0.7.1 // indirect
	github.com/theupdateframework/go-tuf/v2 v2.6.0 // indirect
	github.com/transparency-dev/formats v0.1.1 // indirect
	github.com/transparency-dev/merkle v0.0.2 // indirect
	github.com/x448/float16 v0.8.4 // indirect
	github.com/youmark/pkcs8 v0.0.0-20240726163527-a2c0da244d78 // indirect
	go.opentelemetry.io/auto/sdk v1.2.2 // indirect
	go.opentelemetry.io/otel/exporters/otlp/otlptrace v1.48.0 // indirect
	go.opentelemetry.io/otel/log v1.48.0 // indirect
	go.opentelemetry.io/otel/metric v1.48.0 // indirect
	golang.org/x/exp v0.0.0-20261113113407-e3970619a1a4 // indirect
	golang.org/x/mod v0.44.0 // indirect
	golang.org/x/tools v0.53.0 // indirect
	google.golang.org/genproto/googleapis/api v0.0.0-20261208174415-ec42e8b014cb // indirect
	gotest.tools/v3 v3.5.2 // indirect
	oras.land/oras-go/v2 v2.6.4 // indirect
)

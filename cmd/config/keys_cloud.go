package config

import (
	"cmp"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/blobs/azure"
	"github.com/pontoon-registry/pontoon/blobs/gcs"
)

// AzureConfig holds the storage.azure section.
type AzureConfig struct {
	AccountName, AccountKey  string
	Container, RootDirectory string
	Realm, ServiceURL        string
	Credentials              azure.Credentials
	ClientConfig
}

// GCSConfig holds the storage.gcs section. Credentials is the content of a key file.
type GCSConfig struct {
	Bucket, RootDirectory string
	KeyFile, Credentials  string
	Endpoint              string
	ClientConfig
}

// ClientConfig holds the connection settings and limits of storage.azure and storage.gcs, which are those of storage.s3.
type ClientConfig struct {
	SkipVerify                    bool
	CAFile, Proxy                 string
	Memory, MaxCalls, MaxAttempts int64
	CallTimeout, ReadTimeout      time.Duration
}

func azureKeys(c *AzureConfig) []key {
	return keysBelow("storage.azure", append([]key{
		{path: "accountname", into: text{&c.AccountName, nil}, doc: "Name of the storage account. Required for Azure storage."},
		{path: "accountkey", into: text{&c.AccountKey, nil}, secret: true, doc: "Access key of the storage account, in Base64."},
		{
			path: "container",
			into: text{&c.Container, nil},
			doc:  "Name of the container that stores the layers. Required for Azure storage.",
		},
		{path: "rootdirectory", into: text{&c.RootDirectory, nil}, doc: "Prefix of all blob names in the container."},
		{path: "realm", into: text{&c.Realm, nil}, def: "core.windows.net",
			doc: "Domain suffix of the cloud, such as core.chinacloudapi.cn or core.usgovcloudapi.net."},
		{path: "serviceurl", into: text{&c.ServiceURL, nil}, doc: "URL of the Blob service. Default: https://ACCOUNTNAME.blob.REALM."},
		{
			path: "credentials.type",
			into: text{&c.Credentials.Type, nil},
			doc: "How the node authenticates: shared_key, client_secret, managed_identity, workload_identity or default_credentials. " +
				"Default: shared_key if accountkey is set, and client_secret if credentials.secret is set.",
		},
		{
			path: "credentials.clientid",
			into: text{&c.Credentials.ClientID, nil},
			doc:  "Client ID of the service principal or of the managed identity.",
		},
		{path: "credentials.tenantid", into: text{&c.Credentials.TenantID, nil}, doc: "Microsoft Entra tenant of the service principal."},
		{path: "credentials.secret", into: text{&c.Credentials.Secret, nil}, secret: true, doc: "Client secret of the service principal."},
	}, c.keys("maxcalls")...))
}

func gcsKeys(c *GCSConfig) []key {
	return keysBelow("storage.gcs", append([]key{
		{path: "bucket", into: text{&c.Bucket, nil}, doc: "Name of the bucket that stores the layers. Required for Google Cloud Storage."},
		{path: "rootdirectory", into: text{&c.RootDirectory, nil}, doc: "Prefix of all object names in the bucket."},
		{
			path: "keyfile",
			into: text{&c.KeyFile, nil},
			file: "put the service account's JSON key there, or correct the path",
			doc: "JSON file with the key of a service account. " +
				"Default: the file in GOOGLE_APPLICATION_CREDENTIALS, or else the workload identity from the metadata server.",
		},
		{
			path:   "credentials",
			into:   secretJSON{&c.Credentials},
			secret: true,
			doc:    "The content of a key file, as a map or as JSON text. It is ignored if keyfile is set.",
		},
		{
			path: "endpoint",
			into: text{&c.Endpoint, nil},
			doc:  "URL of a private or regional endpoint. Default: https://storage.googleapis.com.",
		},
	}, c.keys("maxconcurrency")...))
}

// keys returns the keys of the connection settings and limits, without a section. callsKey is the driver's name for MaxCalls.
func (c *ClientConfig) keys(callsKey string) []key {
	return append([]key{
		{
			path: "skipverify",
			into: flag{&c.SkipVerify},
			def:  "false",
			doc:  "Skips verification of the endpoint's TLS certificate. Warning: this is insecure.",
		},
		{path: "cafile", into: text{&c.CAFile, nil}, file: fileCA, doc: "PEM file with the CA certificate of a private endpoint."},
		{path: "proxy", into: text{&c.Proxy, nil}, secret: true,
			doc: "URL of an HTTP proxy for requests to the object store. Default: the HTTPS_PROXY environment variable."},
	}, limitKeys(callsKey, &c.Memory, &c.MaxCalls, &c.MaxAttempts, &c.CallTimeout, &c.ReadTimeout)...)
}

// limitKeys returns the keys of the limits that every bucket driver has, without a section.
func limitKeys(callsKey string, memory, maxCalls, maxAttempts *int64, callTimeout, readTimeout *time.Duration) []key {
	return []key{
		// With a higher default, 100 large pushes approach 400 MiB. With a lower one, a pull reads fewer ranges ahead.
		{path: "memory", into: byteSize{memory, 8 << 20, 1 << 40}, def: "240MiB",
			doc: "Total memory for upload buffers. Pulls from an object store with high latency can use up to a quarter of it."},
		{
			path: callsKey,
			into: number{maxCalls, 1, 10_000},
			def:  "256",
			doc: "Maximum number of concurrent requests to the object store, except for the test of conditional writes. " +
				"16 times as many can wait; further layer requests get status 503.",
		},
		{
			path: "maxattempts",
			into: number{maxAttempts, 1, 20},
			def:  "4",
			doc:  "Maximum number of attempts for a request that can be retried.",
		},
		{path: "calltimeout", into: duration{callTimeout, time.Second, 10 * time.Minute}, def: "15s",
			doc: "Timeout for a request to the object store, including retries. " +
				"It grows by 1s for every 256KiB of content, and restarts whenever content is transferred."},
		{path: "readtimeout", into: duration{readTimeout, time.Second, 10 * time.Minute}, def: "1m",
			doc: "How long a layer download from the object store can stall before it fails."},
	}
}

func (c AzureConfig) forDriver() azure.Config {
	return azure.Config{
		AccountName:   c.AccountName,
		AccountKey:    c.AccountKey,
		Container:     c.Container,
		RootDirectory: c.RootDirectory,
		Realm:         c.Realm,
		ServiceURL:    c.ServiceURL,
		Credentials:   c.Credentials,
		SkipVerify:    c.SkipVerify,
		CAFile:        c.CAFile,
		Proxy:         c.Proxy,
		Memory:        c.Memory,
		MaxCalls:      int(c.MaxCalls),
		MaxAttempts:   int(c.MaxAttempts),
		CallTimeout:   c.CallTimeout,
		ReadTimeout:   c.ReadTimeout,
	}
}

func (c GCSConfig) forDriver() gcs.Config {
	if c.KeyFile != "" { // as in distribution, whose documented example has both
		c.Credentials = ""
	}
	return gcs.Config{
		Bucket:        c.Bucket,
		RootDirectory: c.RootDirectory,
		KeyFile:       c.KeyFile,
		Credentials:   c.Credentials,
		Endpoint:      c.Endpoint,
		SkipVerify:    c.SkipVerify,
		CAFile:        c.CAFile,
		Proxy:         c.Proxy,
		Memory:        c.Memory,
		MaxCalls:      int(c.MaxCalls),
		MaxAttempts:   int(c.MaxAttempts),
		CallTimeout:   c.CallTimeout,
		ReadTimeout:   c.ReadTimeout,
	}
}

// secretJSON is a JSON object that is written as a YAML map or as text. Its errors do not quote the value.
type secretJSON struct{ at *string }

func (s secretJSON) set(n *yaml.Node) error {
	if n.Kind == yaml.ScalarNode && (n.Value == "" || (strings.HasPrefix(n.Value, "{") && json.Valid([]byte(n.Value)))) {
		*s.at = n.Value
		return nil
	}
	if n.Kind == yaml.ScalarNode {
		n = parseStructured(n.Value) // distribution parses variables as YAML
	}
	for _, field := range n.Content {
		if tag := field.ShortTag(); tag == "!!int" || tag == "!!float" { // client_id is a string of digits
			field.Tag = "!!str"
		}
	}
	var fields map[string]any
	if n.Kind != yaml.MappingNode || n.Decode(&fields) != nil || s.store(fields) != nil {
		return errors.New("expected the content of a JSON key file, as a map or as text, not in Base64; to name a file, use keyfile")
	}
	return nil
}

// setField sets one field of the object, and keeps the others.
func (s secretJSON) setField(name, value string) error {
	fields := map[string]any{}
	if err := json.Unmarshal([]byte(cmp.Or(*s.at, "{}")), &fields); err != nil {
		return err
	}
	fields[name] = value
	return s.store(fields)
}

func (s secretJSON) store(fields map[string]any) error {
	body, err := json.Marshal(fields)
	*s.at = string(body)
	return err
}

func (s secretJSON) plain() any { return *s.at }

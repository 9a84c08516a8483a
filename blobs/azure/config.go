package azure

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta/field"
)

// BlockLifetime is how long Azure keeps the blocks of an unfinished upload after its last block. Uploads must expire sooner.
const BlockLifetime = 7 * 24 * time.Hour

// Config configures a Store. The names in brackets are the keys in the configuration file, which match those of
// Distribution where it has an equivalent.
type Config struct {
	// AccountName [accountname] is the name of the storage account. Required.
	AccountName string
	// Container [container] is the name of an existing container. Required.
	Container string
	// RootDirectory [rootdirectory] is a prefix for all blob names. Default: none.
	RootDirectory string
	// Realm [realm] is the DNS suffix of the Azure cloud. Default: core.windows.net.
	Realm string
	// ServiceURL [serviceurl] is the URL of the Blob service. Default: https://ACCOUNTNAME.blob.REALM.
	ServiceURL string
	// AccountKey [accountkey] is an access key of the account, for the credential type shared_key.
	AccountKey string
	// Credentials [credentials] selects how requests are authorized.
	Credentials Credentials
	// SkipVerify [skipverify] disables the verification of the Blob service's certificate. Default: false.
	SkipVerify bool
	// CAFile [cafile] is a PEM file of certificates to trust in addition to the system's. Default: none.
	CAFile string
	// Proxy [proxy] is the URL of an HTTP proxy. Default: the environment variables HTTPS_PROXY, HTTP_PROXY and NO_PROXY.
	Proxy string
	// Memory [memory] is the size of the buffer pool that all uploads and Store.Lend share, in bytes. Each upload uses
	// another 32 KiB. Default: 240 MiB; minimum: 8 MiB.
	Memory int64
	// MaxCalls [maxcalls] limits concurrent calls, not counting open streams and racing writes. Default: 256; range: 1 to 10,000.
	MaxCalls int
	// MaxAttempts [maxattempts] is the maximum number of tries for a retryable call. Default: 4; range: 1 to 20.
	MaxAttempts int
	// CallTimeout [calltimeout] limits a call, including its retries. A call gets an extra second for every 256 KiB that
	// it transfers, and its time restarts whenever it transfers bytes. Default: 15 s; range: 1 s to 10 min.
	CallTimeout time.Duration
	// ReadTimeout [readtimeout] is how long a read from a stream may wait for data. Default: 60 s; range: 1 s to 10 min.
	ReadTimeout time.Duration
	// Repeated, if set, is called before every retry of a request or a broken stream. It must be fast and safe for
	// concurrent use.
	Repeated func()
	// Replica makes Inspect accept soft delete and versioning, which protect a replica. Default: false.
	Replica bool
}

// Credentials selects how requests are authorized.
type Credentials struct {
	// Type [type] is one of CredentialTypes. Default: shared_key if AccountKey is set, and client_secret if Secret is set.
	Type string
	// TenantID and ClientID [tenantid clientid] identify the application or the user-assigned managed identity. Except for
	// client_secret, they default to the environment variables AZURE_TENANT_ID and AZURE_CLIENT_ID.
	TenantID, ClientID string
	// Secret [secret] is the application's secret, for the type client_secret.
	Secret string
}

// Values of Credentials.Type.
const (
	sharedKey        = "shared_key"
	clientSecret     = "client_secret"
	managedIdentity  = "managed_identity"
	workloadIdentity = "workload_identity"
	// fromEnvironment selects an identity by environment variables. Distribution's manual also spells it "default".
	fromEnvironment = "default_credentials"
)

// CredentialTypes returns the values that Credentials.Type accepts.
func CredentialTypes() []string {
	return []string{sharedKey, clientSecret, managedIdentity, workloadIdentity, fromEnvironment, "default"}
}

// withDefaults returns c with defaults in its unset fields.
func (c Config) withDefaults() Config {
	switch t := &c.Credentials.Type; {
	case *t == "default":
		*t = fromEnvironment
	case *t == "" && c.AccountKey != "":
		*t = sharedKey
	case *t == "" && c.Credentials.Secret != "":
		*t = clientSecret
	}
	c.Realm = cmp.Or(c.Realm, "core.windows.net")
	c.ServiceURL = strings.TrimRight(cmp.Or(c.ServiceURL, "https://"+c.AccountName+".blob."+c.Realm), "/")
	c.Memory = cmp.Or(c.Memory, 240<<20)
	c.MaxCalls = cmp.Or(c.MaxCalls, 256)
	c.MaxAttempts = cmp.Or(c.MaxAttempts, 4)
	c.CallTimeout = cmp.Or(c.CallTimeout, 15*time.Second)
	c.ReadTimeout = cmp.Or(c.ReadTimeout, time.Minute)
	return c
}

// Endpoint returns the URL of the Blob service, without a trailing slash.
func (c Config) Endpoint() string { return c.withDefaults().ServiceURL }

var (
	accountPattern   = regexp.MustCompile(`^[a-z0-9]{3,24}$`)
	containerPattern = regexp.MustCompile(`^[a-z0-9](-?[a-z0-9])+$`)
	realmPattern     = regexp.MustCompile(`^[A-Za-z0-9.-]+(:[0-9]+)?$`)
)

// Validate returns the joined errors of all invalid fields. Each has the form "azure: KEY: PROBLEM". They quote no value that
// could be a misplaced secret.
func (c Config) Validate() error {
	hasURL := c.ServiceURL != ""
	c = c.withDefaults()
	var failed []error
	rejectIf := func(invalid bool, problem string) {
		if invalid {
			failed = append(failed, field.Prefixf("", "azure: ", "%s", problem))
		}
	}
	rejectIf(!accountPattern.MatchString(c.AccountName),
		"accountname: must be the name of a storage account: 3 to 24 lowercase letters and digits")
	rejectIf(!containerPattern.MatchString(c.Container) || len(c.Container) < 3 || len(c.Container) > 63,
		"container: must be the name of a container: 3 to 63 lowercase letters, digits and single dashes")
	rejectIf(!realmPattern.MatchString(c.Realm), "realm: must be a DNS suffix such as core.windows.net")
	if u := parseURL(c.ServiceURL); hasURL {
		rejectIf(u == nil || u.User != nil || strings.ContainsAny(c.ServiceURL, "?#"),
			"serviceurl: must be a URL such as https://ACCOUNT.blob.core.windows.net, without a SAS token")
		rejectIf(u != nil && u.Scheme == "http" && c.Credentials.Type != sharedKey && c.Credentials.Type != "",
			"serviceurl: must begin with https:// unless credentials.type is shared_key")
	}
	rejectIf(c.Proxy != "" && parseURL(c.Proxy) == nil, "proxy: must be http://host:port or https://host:port")
	root := strings.Trim(c.RootDirectory, "/")
	rejectIf(root != "" && slices.ContainsFunc(strings.Split(root, "/"), isBadElement),
		"rootdirectory: no element may be empty, end with a dot or contain a backslash")
	rejectIf(len(root) > 256, "rootdirectory: at most 256 bytes")
	c.validateCredentials(rejectIf)
	rejectIf(c.Memory < 8<<20 || c.Memory > 1<<40, "memory: must be 8 MiB to 1 TiB")
	rejectIf(c.MaxCalls < 1 || c.MaxCalls > 10_000, "maxcalls: must be 1 to 10000")
	rejectIf(c.MaxAttempts < 1 || c.MaxAttempts > 20, "maxattempts: must be 1 to 20")
	rejectIf(c.CallTimeout < time.Second || c.CallTimeout > 10*time.Minute, "calltimeout: must be 1s to 10m")
	rejectIf(c.ReadTimeout < time.Second || c.ReadTimeout > 10*time.Minute, "readtimeout: must be 1s to 10m")
	return errors.Join(failed...)
}

// validateCredentials checks the settings that the credential type uses. Like Distribution, it ignores the others.
func (c Config) validateCredentials(rejectIf func(invalid bool, problem string)) {
	switch id := c.Credentials; id.Type {
	case sharedKey:
		key, err := base64.StdEncoding.DecodeString(c.AccountKey)
		rejectIf(err != nil || len(key) == 0,
			"accountkey: must be an access key of the account, in Base64 as Azure shows it, not a connection string or SAS token")
	case clientSecret:
		rejectIf(id.TenantID == "", "credentials.tenantid: is required for the type client_secret")
		rejectIf(id.ClientID == "", "credentials.clientid: is required for the type client_secret")
		rejectIf(id.Secret == "", "credentials.secret: is required for the type client_secret")
	case "":
		rejectIf(true, fmt.Sprintf("accountkey: is required, unless credentials.type is %s, %s, %s or %s",
			clientSecret, managedIdentity, workloadIdentity, fromEnvironment))
	default:
		rejectIf(!slices.Contains(CredentialTypes(), id.Type), fmt.Sprintf("credentials.type: must be %s, %s, %s, %s or %s",
			sharedKey, clientSecret, managedIdentity, workloadIdentity, fromEnvironment))
	}
}

// isBadElement reports whether Azure would reject or rewrite an element of a blob name.
func isBadElement(e string) bool {
	return e == "" || strings.HasSuffix(e, ".") || strings.Contains(e, `\`)
}

// parseURL returns nil unless value is an HTTP or HTTPS URL.
func parseURL(value string) *url.URL {
	u, err := url.Parse(value)
	if err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return nil
	}
	return u
}

// prefix returns the root directory with a trailing slash, or "" if there is none.
func (c Config) prefix() string {
	if root := strings.Trim(c.RootDirectory, "/"); root != "" {
		return root + "/"
	}
	return ""
}

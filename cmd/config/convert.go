package config

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Event retention limits. They are replicated settings that have no configuration key.
const (
	eventCount = 1_000_000
	eventAge   = 90 * day
)

// ForCluster returns the configuration of package cluster. The caller adds the release and the store's ownership marker.
func (c *Config) ForCluster(secrets []string, m *metrics.Registry, log *slog.Logger) cluster.Config {
	n := c.Cluster
	cfg := cluster.Config{
		DataDir: n.DataDir, Name: n.NodeName, HostName: !n.nameConfigured,
		ClusterName: n.Name, ClusterID: n.ID, Voters: int(n.Voters), Region: n.Region, LogBytes: n.LogBytes,
		Listen: n.Addr, Advertise: n.Advertise, GossipListen: n.GossipAddr, GossipAdvertise: n.GossipAdvertise,
		Join: n.Join, Expect: int(n.Expect), Secrets: secrets, FirstPolicy: c.Bootstrap.policy(),
		Settings: &metav1.Settings{
			Grace: int64(c.GC.Grace), DeleteDelay: int64(c.GC.Delay), UploadLifetime: int64(c.GC.Uploads),
			SparseImages: c.Validation.SparseImages, SparseIndexes: c.Validation.SparseIndexes,
			EventCount: eventCount, EventAge: int64(eventAge), Trash: c.Trash.settings(),
			ForbidPublic: c.Projects.ForbidPublic, ForbidAnonymousPush: c.Projects.ForbidAnonymousPush, RequireTotp: c.Auth.RequireTOTP,
			LocalDisabled: c.Auth.LocalDisabled,
		},
		PrivateStore: c.Storage.Driver == "filesystem" && !c.Storage.Filesystem.Shared,
		ReadsOffline: n.ReadsOffline, ReadsStale: n.ReadsStale, MinFree: n.MinFree, Ballast: n.Ballast,
		DeadReplace: n.DeadReplace, DeadForget: n.DeadForget, ManualUpgrade: n.Upgrade == "manual",
		Share: c.Limits.share, Log: log, Metrics: m,
	}
	if n.TLS.Certificate != "" {
		cfg.OperatorCA = &cluster.OperatorCA{Certificate: n.TLS.Certificate, Key: n.TLS.Key, CA: n.TLS.CA, Names: n.TLS.Names}
	}
	return cfg
}

// ForAuth returns the configuration of package auth. The caller adds the metadata store, the node ID and the token keys.
func (c *Config) ForAuth(m *metrics.Registry, log *slog.Logger) auth.Config {
	return auth.Config{
		Mode:              cmp.Or(c.Auth.Kind, auth.ModeNone),
		Realm:             c.Auth.Realm,
		Path:              c.Auth.Path,
		AllowEmptyFile:    c.Auth.hasOtherUsers(),
		RequireTOTP:       c.Auth.RequireTOTP,
		LocalDisabled:     c.Auth.LocalDisabled,
		Host:              c.HTTP.Host,
		TokenLifetime:     c.Access.TokenLifetime,
		SessionLifetime:   c.Access.SessionLifetime,
		ClientAddress:     api.ClientAddress,
		RequestsPerMinute: int(c.Access.RequestsPerMinute),
		RequestBurst:      int(c.Access.RequestBurst),
		OnLogin:           m.Login,
		OnIdentity:        api.NoteIdentity,
		OnFailure:         api.NoteFailedLogin,
		OnRefusal:         api.NoteError,
		Timing:            api.Spent,
		Log:               log,
	}
}

// ForOCI returns the configuration of package oci. The caller adds the metadata store, the layer store and access
// control.
func (c *Config) ForOCI(m *metrics.Registry, log *slog.Logger) oci.Config {
	return oci.Config{
		Delete: c.Storage.Delete, ReadOnly: c.ReadOnly(), Redirect: !c.Storage.RedirectDisable,
		Platforms:  c.Validation.requiredPlatforms(),
		CatalogMax: int(c.Catalog), TagsMax: int(c.Tags),
		LocationBase: api.Config{Host: c.HTTP.Host, RelativeURLs: c.HTTP.RelativeURLs}.Base(),
		IdleTimeout:  c.HTTP.IdleBody,
		RecentPulls:  c.Cluster.ReadsRecent,
		PullsIgnore:  c.Pulls.Ignore, PullsMarker: filepath.Join(c.Cluster.DataDir, pullsMarker),
		RequestID: api.RequestID, Timing: api.Spent, OnError: api.NoteError, Metrics: m, Log: log,
	}
}

// requiredPlatforms returns the platforms whose manifests must exist when an index is allowed to lack others.
func (v ValidationConfig) requiredPlatforms() []oci.Platform {
	if !v.on() || v.Platforms != "list" {
		return nil
	}
	return v.PlatformList
}

// ForAPI returns the configuration of package api. The caller adds the handler, the health checks and the listener
// callback. If no certificate is configured, trust issues one.
func (c *Config) ForAPI(h Host, trust *cluster.Trust, m *metrics.Registry, log *slog.Logger) (api.Config, error) {
	tls, err := c.tlsConfig(h, trust, log)
	if err != nil {
		return api.Config{}, err
	}
	trusted, err := prefixes("http.proxyprotocol.trusted", c.HTTP.ProxyProtocol)
	if err != nil {
		return api.Config{}, err
	}
	proxies, err := prefixes("http.forwarded.trusted", c.HTTP.Forwarded)
	if err != nil {
		return api.Config{}, err
	}
	return api.Config{
		Addr:             c.HTTP.Addr,
		Network:          c.HTTP.Net,
		DebugAddr:        c.HTTP.DebugAddr,
		MetricsPath:      c.HTTP.metricsPath(),
		H2C:              c.HTTP.H2C,
		Metrics:          m,
		Log:              log,
		AccessLogOff:     c.Log.AccessLogDisabled,
		SlowRequest:      c.Log.SlowRequest,
		TLS:              tls,
		Headers:          c.HTTP.Headers,
		Host:             c.HTTP.Host,
		RelativeURLs:     c.HTTP.RelativeURLs,
		ProxyTrusted:     trusted,
		ForwardedTrusted: proxies,
		IdleBody:         c.HTTP.IdleBody,
		MaxConnections:   int(c.HTTP.MaxConnections),
		HTTP2Memory:      c.Limits.windows,
		DrainDelay:       orNone(c.HTTP.DrainDelay),
		DrainTimeout:     c.HTTP.DrainTimeout,
	}, nil
}

// metricsPath returns the path of the metrics endpoint, or "none" if it is disabled.
func (c HTTPConfig) metricsPath() string {
	if !c.Metrics {
		return "none"
	}
	return c.MetricsPath
}

// orNone converts 0 to -1, which means "none" in api.Config, where 0 selects the default.
func orNone(d time.Duration) time.Duration {
	if d == 0 {
		return -1
	}
	return d
}

// prefixes parses IP ranges that the key table has validated. A single address becomes a range of that address alone.
func prefixes(key string, ranges []string) ([]netip.Prefix, error) {
	var out []netip.Prefix
	for _, s := range ranges {
		p, err := netip.ParsePrefix(s)
		if err != nil {
			addr, err := netip.ParseAddr(s)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", key, err)
			}
			p = netip.PrefixFrom(addr, addr.BitLen())
		}
		out = append(out, p.Masked())
	}
	return out, nil
}

func (c *Config) tlsConfig(h Host, trust *cluster.Trust, log *slog.Logger) (*api.TLSConfig, error) {
	t := c.HTTP.TLS
	if t.Mode == "none" {
		return nil, nil
	}
	cfg := &api.TLSConfig{
		CertFile: t.Certificate, KeyFile: t.Key, ClientCAs: t.ClientCAs, ClientAuth: t.ClientAuth,
		MinVersion: t.MinimumTLS, CipherSuites: t.CipherSuites, HTTP1Only: c.HTTP.HTTP1Only,
	}
	if t.Mode == "files" {
		return cfg, nil
	}
	names, err := c.HTTP.names(h)
	if err != nil {
		return nil, err
	}
	log.Info("TLS certificate issued by the cluster", "names", names)
	cfg.GetCertificate, err = trust.RenewedPublicCertificate(names)
	return cfg, err
}

// names returns the names for the cluster-issued certificate: http.tls.names, or else localhost, the host of http.host,
// the host name and the interface addresses.
func (c HTTPConfig) names(h Host) ([]string, error) {
	if len(c.TLS.Names) > 0 {
		return c.TLS.Names, nil
	}
	names := []string{"localhost"}
	if u, err := url.Parse(c.Host); err == nil && u.Hostname() != "" {
		names = append(names, u.Hostname())
	}
	if h.Name != "" {
		names = append(names, h.Name)
	}
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("http.tls.names: list the addresses of this host: %w", err)
	}
	for _, a := range addrs {
		if ip, ok := a.(*net.IPNet); ok && !ip.IP.IsLinkLocalUnicast() {
			names = append(names, ip.IP.String())
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// Attributes returns log.fields with the first value of each field.
func (l LogConfig) Attributes() map[string]string {
	out := map[string]string{}
	for name, values := range l.Fields {
		if len(values) > 0 {
			out[name] = values[0]
		}
	}
	return out
}

// Scheme returns the registry's URL scheme, "http" or "https".
func (t TLSConfig) Scheme() string {
	if t.Mode == "none" {
		return "http"
	}
	return "https"
}

// ForDriver returns the configuration of the S3 driver.
func (c S3Config) ForDriver() s3.Config {
	return s3.Config{
		Region: c.Region, RegionEndpoint: c.RegionEndpoint, Bucket: c.Bucket, RootDirectory: c.RootDirectory,
		AccessKey: c.AccessKey, SecretKey: c.SecretKey, SessionToken: c.SessionToken,
		ForcePathStyle: c.ForcePathStyle, Insecure: !c.Secure, SkipVerify: c.SkipVerify, CAFile: c.CAFile, Proxy: c.Proxy,
		Encrypt: c.Encrypt, KeyID: c.KeyID, StorageClass: storageClass(c.StorageClass), EqualParts: c.EqualParts,
		Checksums: c.Checksums, Memory: c.Memory, MaxCalls: int(c.MaxCalls), MaxAttempts: int(c.MaxAttempts),
		CallTimeout: c.CallTimeout, ReadTimeout: c.ReadTimeout,
	}
}

// storageClass normalizes a storage class as distribution does: known classes are case-insensitive, and NONE means no
// class. Unknown classes pass through, because some servers define their own.
func storageClass(s string) string {
	class := types.StorageClass(strings.ToUpper(s))
	switch {
	case class == "NONE":
		return ""
	case slices.Contains(class.Values(), class):
		return string(class)
	}
	return s
}

// Place returns a string that identifies the endpoint, bucket and prefix.
func (c S3Config) Place() string {
	text := "s3 " + cmp.Or(c.RegionEndpoint, c.Region) + "/" + c.Bucket
	if c.RootDirectory != "" {
		text += " below " + c.RootDirectory
	}
	return text
}

// ReadOnly returns the error for writes to a read-only node, or nil if the node accepts writes. The error maps to status
// 405, as in distribution.
func (c *Config) ReadOnly() error {
	if !c.Storage.ReadOnly {
		return nil
	}
	return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_FREEZE,
		"this node is read-only, because storage.maintenance.readonly is enabled")
}

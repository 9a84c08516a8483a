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

// The settings of Apply that no key sets yet.
const (
	eventCount = 1_000_000
	eventAge   = 90 * day
)

// ForCluster is what package cluster is told. Who calls it adds the release, and the store's owner mark.
func (c *Config) ForCluster(secrets []string, m *metrics.Registry, log *slog.Logger) cluster.Config {
	n := c.Cluster
	cfg := cluster.Config{
		DataDir: n.DataDir, Name: n.NodeName, HostName: !n.chosen,
		ClusterName: n.Name, ClusterID: n.ID, Voters: int(n.Voters), LogBytes: n.LogBytes,
		Listen: n.Addr, Advertise: n.Advertise, GossipListen: n.GossipAddr, GossipAdvertise: n.GossipAdvertise,
		Join: n.Join, Expect: int(n.Expect), Secrets: secrets,
		Settings: &metav1.Settings{
			Grace: int64(c.GC.Grace), DeleteDelay: int64(c.GC.Delay), UploadLifetime: int64(c.GC.Uploads),
			SparseImages: c.Validation.SparseImages, SparseIndexes: c.Validation.SparseIndexes,
			EventCount: eventCount, EventAge: int64(eventAge), Trash: c.Trash.settings(),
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

// ForAuth is what package auth is told. Who calls it adds the ledger, the node's id and the keys of tokens.
func (c *Config) ForAuth(m *metrics.Registry, log *slog.Logger) auth.Config {
	return auth.Config{
		Mode: cmp.Or(c.Auth.Kind, auth.ModeNone), Realm: c.Auth.Realm, Path: c.Auth.Path,
		Host: c.HTTP.Host, TokenLifetime: c.Access.TokenLifetime, SessionLifetime: c.Access.SessionLifetime, ClientAddress: api.ClientAddress,
		RequestsPerMinute: int(c.Access.RequestsPerMinute), RequestBurst: int(c.Access.RequestBurst),
		OnLogin:    m.Login,
		OnIdentity: api.NoteIdentity, OnFailure: api.NoteFailedLogin, OnRefusal: api.NoteError,
		Timing: api.Spent,
		Log:    log,
	}
}

// ForOCI is what package oci is told. Who calls it adds the ledger, the store, and who may do what.
func (c *Config) ForOCI(m *metrics.Registry, log *slog.Logger) oci.Config {
	return oci.Config{
		Delete: c.Storage.Delete, ReadOnly: c.ReadOnly(), Redirect: !c.Storage.RedirectDisable,
		Platforms:  c.Validation.demanded(),
		CatalogMax: int(c.Catalog), TagsMax: int(c.Tags),
		LocationBase: api.Config{Host: c.HTTP.Host, RelativeURLs: c.HTTP.RelativeURLs}.Base(),
		IdleTimeout:  c.HTTP.IdleBody,
		PullsIgnore:  c.Pulls.Ignore, PullsMarker: filepath.Join(c.Cluster.DataDir, pullsMarker),
		RequestID: api.RequestID, Timing: api.Spent, OnError: api.NoteError, Metrics: m, Log: log,
	}
}

// demanded are the platforms that an index must have, where it may lack others.
func (v ValidationConfig) demanded() []oci.Platform {
	if !v.on() || v.Platforms != "list" {
		return nil
	}
	return v.PlatformList
}

// ForAPI is what package api is told. Who calls it adds the handler, the health, and who hears of the listeners. trust issues
// the certificate where the configuration names none.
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
		Addr: c.HTTP.Addr, Network: c.HTTP.Net, DebugAddr: c.HTTP.DebugAddr, MetricsPath: c.HTTP.metricsPath(), H2C: c.HTTP.H2C, Metrics: m, Log: log,
		AccessLogOff: c.Log.AccessLogDisabled, SlowRequest: c.Log.SlowRequest,
		TLS: tls, Headers: c.HTTP.Headers, Host: c.HTTP.Host, RelativeURLs: c.HTTP.RelativeURLs,
		ProxyTrusted: trusted, ForwardedTrusted: proxies,
		IdleBody: c.HTTP.IdleBody, MaxConnections: int(c.HTTP.MaxConnections), HTTP2Memory: c.Limits.windows,
		DrainDelay: orNone(c.HTTP.DrainDelay), DrainTimeout: c.HTTP.DrainTimeout,
	}, nil
}

// metricsPath is where metrics are, or none.
func (c HTTPConfig) metricsPath() string {
	if !c.Metrics {
		return "none"
	}
	return c.MetricsPath
}

// orNone says "none" as api.Config does: its zero is the default.
func orNone(d time.Duration) time.Duration {
	if d == 0 {
		return -1
	}
	return d
}

// prefixes reads ranges; a lone address is the range that holds just it. The table has checked them.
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

// names are those that the cluster's certificate is for: http.tls.names, else the host of http.host, this
// host's name, and the addresses of its interfaces.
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

// Attributes are log.fields as slog wants them.
func (l LogConfig) Attributes() map[string]string {
	out := map[string]string{}
	for name, values := range l.Fields {
		if len(values) > 0 {
			out[name] = values[0]
		}
	}
	return out
}

// Scheme is that of the registry's URL.
func (t TLSConfig) Scheme() string {
	if t.Mode == "none" {
		return "http"
	}
	return "https"
}

// ForDriver is what the driver is told.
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

// storageClass reads a class as distribution does: in any case, and NONE for servers that know none. Some servers have others.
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

// Place names the bucket and all that tells it from another one.
func (c S3Config) Place() string {
	text := "s3 " + cmp.Or(c.RegionEndpoint, c.Region) + "/" + c.Bucket
	if c.RootDirectory != "" {
		text += " below " + c.RootDirectory
	}
	return text
}

// ReadOnly is the refusal of a node that takes no writes, and else nil. Its kind gives 405, as distribution answers.
func (c *Config) ReadOnly() error {
	if !c.Storage.ReadOnly {
		return nil
	}
	return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_FREEZE, "this node is read-only, because storage.maintenance.readonly is enabled")
}

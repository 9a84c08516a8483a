package importer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs/ecr"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	reach "github.com/pontoon-registry/pontoon/cmd/remote"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
)

// imageSource is a source that can list its contents.
type imageSource interface {
	transfer.Source
	Repositories(context.Context) ([]string, error)
	// Images lists the tags of a repository, and its untagged manifests if the source knows them.
	Images(ctx context.Context, repository string) (tags []string, untagged []meta.Digest, err error)
}

// registry is a source or target that is reached through the distribution API.
type registry struct {
	transfer.Registry
	client *remote.Client
	close  func()
	// login is nil for the admin socket.
	login func(context.Context) (remote.Login, error)
}

func newRegistry(config remote.Config, t *http.Transport) (*registry, error) {
	config.Transport, config.UserAgent, config.KeepPullTimes = t, Agent, true
	c, err := remote.New(config)
	if err != nil {
		return nil, err
	}
	c = transfer.ForJob(c, meta.JobImport)
	return &registry{transfer.Remote(c), c, t.CloseIdleConnections, config.Login}, nil
}

// Ping checks that the registry responds.
func (r *registry) Ping(ctx context.Context) error { return r.client.Ping(ctx) }

// Repositories reads the catalog.
func (r *registry) Repositories(ctx context.Context) ([]string, error) {
	all, err := sorted(r.client.Catalog(ctx))
	if err = r.adviseLogin(ctx, err); err != nil && !transfer.Passing(err) {
		err = fmt.Errorf("%w. Many registries have no catalog, or restrict it to admins: list the repositories by name, without patterns",
			err)
	}
	return all, err
}

// adviseLogin adds advice to an error with which this registry denied an anonymous request.
func (r *registry) adviseLogin(ctx context.Context, err error) error {
	if !errors.Is(err, remote.ErrDenied) || r.login == nil || field.Of(err).Object != r.client.Host() {
		return err
	}
	if login, loginErr := r.login(ctx); loginErr != nil || login != (remote.Login{}) {
		return err
	}
	return fmt.Errorf("%w: no credentials were found; run `docker login %s` as the user who runs this command", err, r.client.Host())
}

// Images lists the tags. The distribution API cannot list untagged manifests.
func (r *registry) Images(ctx context.Context, repository string) ([]string, []meta.Digest, error) {
	tags, err := sorted(r.client.Tags(ctx, repository))
	return tags, nil, err
}

func sorted(names iter.Seq2[string, error]) (all []string, err error) {
	for name, err := range names {
		if err != nil {
			return nil, err
		}
		all = append(all, name)
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

// pontoonTarget is the target of an import.
type pontoonTarget struct{ *registry }

// sourceKey is the context key of the value for meta.HeaderImportedFrom.
type sourceKey struct{}

// PutManifest sends the source of each tag.
func (p pontoonTarget) PutManifest(ctx context.Context, repository string, m transfer.Manifest, tag transfer.Tag) error {
	client := p.client
	if source, ok := ctx.Value(sourceKey{}).(string); ok && tag.Name != "" {
		client = client.With(http.Header{meta.HeaderImportedFrom: {source}})
	}
	return transfer.Remote(client).PutManifest(ctx, repository, m, tag)
}

// MountBlob tries to mount a blob even if from is empty, because Pontoon then looks for a repository that the caller may
// read. An import therefore does not resend content that the target already has.
func (p pontoonTarget) MountBlob(ctx context.Context, repository string, d meta.Digest, from string) (bool, error) {
	return p.client.MountBlob(ctx, repository, from, digest.Digest(d.String()))
}

// openSource connects to the source registry. Except on loopback, it uses plain HTTP only if the address starts with
// http://.
func (imp Importer) openSource(ctx context.Context, address, caFile string) (*registry, error) {
	u, err := remote.ParseURL(address)
	if err != nil {
		return nil, invalidf("SOURCE: %w", err)
	}
	hasScheme := strings.Contains(address, "://")
	if !hasScheme && u.Path != "" && !strings.HasPrefix(u.Path, "/v2/") {
		return nil, invalidf("SOURCE contains a path: "+
			"pass images as separate arguments, as in `%s %s`, or add https:// if the registry is served under a path",
			u.Host, u.Path[1:])
	}
	c := reach.Config{Registry: u.Host, CA: caFile, CertDirs: imp.Registry.CertDirs}
	if hasScheme {
		c.Registry = "https://" + u.Host // skip the TLS probe: only the transport is used
	}
	client, err := reach.Reach(ctx, c)
	if err != nil {
		return nil, invalidf("SOURCE: %w", err)
	}
	if !hasScheme {
		u.Scheme, _, _ = strings.Cut(client.URL(), "://")
	}
	host := u.Host
	if host == "registry-1.docker.io" {
		host = "index.docker.io" // docker stores the login under this name
	}
	login := storedLogin(host)
	if imp.ECR != nil {
		if login, err = ecrLogin(ctx, *imp.ECR, u.String()); err != nil {
			return nil, err
		}
	}
	r, err := newRegistry(remote.Config{
		URL: u.String(), Login: login, Limits: imp.sourceLimits(), Shared: &queueingAccount{},
		PageRetryTimeout: max(imp.RetryTimeout, time.Nanosecond), // 0 would select the default
	}, client.Transport(connections(imp.Parallel)))
	if err != nil {
		return nil, err
	}
	r.Registry = transfer.Remote(r.client.SharingTagLists())
	return r, r.checkReachable(r.client.Ping(ctx), "--source-ca", "add http:// before the host name")
}

func (o Options) sourceLimits() remote.Limits {
	return remote.Limits{RequestsPerSecond: o.RequestsPerSecond}
}

// queueingAccount lets requests wait for their turn under --requests, however many --parallel has started.
type queueingAccount struct{ remote.Account }

// Reserve implements remote.Shared.
func (a *queueingAccount) Reserve(ctx context.Context, c remote.Cost) remote.Turn {
	c.Patience = 24 * time.Hour // longer than the queue at the highest parallelism and the lowest rate
	return a.Account.Reserve(ctx, c)
}

// connections returns the number of connections that parallel images and their layers can need at once.
func connections(parallel int) int { return parallel * (parallel + 1) }

// openTarget connects to Pontoon.
func (imp Importer) openTarget(ctx context.Context) (r *registry, err error) {
	if c := imp.Registry; c.Registry != "" {
		client, err := reach.Reach(ctx, c)
		if err != nil {
			return nil, invalidf("--registry: %w", err)
		}
		remoteConfig := remote.Config{URL: client.URL(), Login: storedLogin(client.Host())}
		r, err = newRegistry(remoteConfig, client.Transport(connections(imp.Parallel)))
		if err != nil {
			return nil, err
		}
		return r, r.checkReachable(r.client.CheckLogin(ctx), "--registry-ca", "run this on a node, without --registry")
	}
	dial, err := imp.FindSocket(ctx)
	if err != nil {
		return nil, err
	}
	// Use HTTP/2 over one connection, because the socket allows few connections and other commands must still get one.
	t := &http.Transport{
		Protocols:       new(http.Protocols),
		MaxConnsPerHost: 1,
		DialContext:     func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
	}
	t.Protocols.SetUnencryptedHTTP2(true)
	if r, err = newRegistry(remote.Config{URL: "http://pontoon"}, t); err != nil {
		return nil, err
	}
	if err := r.Ping(ctx); err != nil {
		r.close()
		return nil, connect.NewError(connect.CodeUnavailable,
			fmt.Errorf("the node does not accept images on its admin socket: "+
				"it is starting or stopping, or runs an earlier release that requires --registry (%w)", err))
	}
	return r, nil
}

// checkReachable explains the result of the first request. That is not retried, because a failure at the start is usually
// a mistake in the arguments. It closes r after a failure.
func (r *registry) checkReachable(err error, caFlag, noTLSAdvice string) error {
	if err != nil {
		r.close()
	}
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return fmt.Errorf("%w: specify the CA certificate with %s", err, caFlag)
	case errors.As(err, new(tls.RecordHeaderError)):
		return fmt.Errorf("%s does not use TLS: %s", r.client.Host(), noTLSAdvice)
	case errors.Is(err, remote.ErrDenied):
		return fmt.Errorf("%w: the credentials are missing or wrong; run `docker login %s` as the user who runs this command",
			err, r.client.Host())
	case transfer.Passing(err):
		return connect.NewError(connect.CodeUnavailable, err)
	}
	return err
}

// ecrLogin returns a function that provides ECR tokens for url. It gets the first token at once, so that an error of AWS
// is not reported as a missing `docker login`.
func ecrLogin(ctx context.Context, c ecr.Config, url string) (func(context.Context) (remote.Login, error), error) {
	c.URL = url
	source, err := ecr.New(c)
	if err != nil {
		return nil, invalidf("SOURCE: %w", err)
	}
	_, err = source.Login(ctx)
	return source.Login, err
}

// loginCacheTime is how long credentials are cached. Credential helpers are slow, but their tokens expire within hours.
const loginCacheTime = 5 * time.Minute

// storedLogin returns a function that reads docker's or podman's credentials for host. It is called only if the registry
// requires a login.
func storedLogin(host string) func(context.Context) (remote.Login, error) {
	var mu sync.Mutex // guards the variables below, and lets one helper run at a time
	var login remote.Login
	var until time.Time
	return func(ctx context.Context) (remote.Login, error) {
		mu.Lock()
		defer mu.Unlock()
		if time.Now().After(until) {
			stored, err := reach.Stored(ctx, host)
			if err != nil {
				return remote.Login{}, err
			}
			login = remote.Login{User: stored.Username, Password: stored.Password, IdentityToken: stored.IdentityToken}
			until = time.Now().Add(loginCacheTime)
		}
		return login, nil
	}
}

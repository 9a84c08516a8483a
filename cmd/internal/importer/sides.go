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

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	reach "github.com/pontoon-registry/pontoon/cmd/remote"
	"github.com/pontoon-registry/pontoon/meta"
)

// origin is a source that can say what it has.
type origin interface {
	transfer.Source
	Repositories(context.Context) ([]string, error)
	// Images lists tags, and the manifests without one if it knows them.
	Images(ctx context.Context, repository string) (tags []string, untagged []meta.Digest, err error)
}

// registry is a side behind /v2/.
type registry struct {
	transfer.Registry
	client *remote.Client
	close  func()
}

func newRegistry(url string, t *http.Transport, login func(context.Context) (remote.Login, error)) (*registry, error) {
	c, err := remote.New(remote.Config{URL: url, Transport: t, Login: login, UserAgent: Agent})
	if err != nil {
		return nil, err
	}
	c = transfer.ForJob(c, meta.JobImport)
	return &registry{transfer.Remote(c), c, t.CloseIdleConnections}, nil
}

// Ping says whether it answers at all.
func (r *registry) Ping(ctx context.Context) error { return r.client.Ping(ctx) }

// Repositories reads the catalog.
func (r *registry) Repositories(ctx context.Context) ([]string, error) {
	all, err := sorted(r.client.Catalog(ctx))
	if err != nil && !transfer.Passing(err) {
		err = fmt.Errorf("%w. Many registries have no catalog, or restrict it to admins: list the repositories by name, without patterns", err)
	}
	return all, err
}

// Images lists the tags: /v2/ does not tell of other manifests.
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

// pontoon is the target.
type pontoon struct{ *registry }

// MountBlob asks also without a repository: Pontoon finds one that the caller may read. So a run sends nothing that an earlier
// one, or anybody else, has brought.
func (p pontoon) MountBlob(ctx context.Context, repository string, d meta.Digest, from string) (bool, error) {
	return p.client.MountBlob(ctx, repository, from, digest.Digest(d.String()))
}

// source reaches the other registry. Beyond loopback it speaks plain HTTP only if the address says so.
func (imp Importer) source(ctx context.Context, address, caFile string) (*registry, error) {
	u, err := remote.ParseURL(address)
	if err != nil {
		return nil, invalidf("SOURCE: %w", err)
	}
	written := strings.Contains(address, "://")
	if !written && u.Path != "" && !strings.HasPrefix(u.Path, "/v2/") {
		return nil, invalidf("SOURCE contains a path: pass images as separate arguments, as in `%s %s`, or add https:// if the registry is served under a path",
			u.Host, u.Path[1:])
	}
	c := reach.Config{Registry: u.Host, CA: caFile, CertDirs: imp.Registry.CertDirs}
	if written {
		c.Registry = "https://" + u.Host // nothing is to be found out, and of the result only the transport is taken
	}
	client, err := reach.Reach(ctx, c)
	if err != nil {
		return nil, invalidf("SOURCE: %w", err)
	}
	if !written {
		u.Scheme, _, _ = strings.Cut(client.URL(), "://")
	}
	host := u.Host
	if host == "registry-1.docker.io" {
		host = "index.docker.io" // under which docker keeps that login
	}
	r, err := newRegistry(u.String(), client.Transport(connections(imp.Parallel)), storedLogin(host))
	if err != nil {
		return nil, err
	}
	return r, r.greet(ctx, "--source-ca", "add http:// before the host name")
}

// connections is what images and layers may need at once.
func connections(parallel int) int { return parallel * (parallel + 1) }

// target reaches Pontoon.
func (imp Importer) target(ctx context.Context) (r *registry, err error) {
	if c := imp.Registry; c.Registry != "" {
		client, err := reach.Reach(ctx, c)
		if err != nil {
			return nil, invalidf("--registry: %w", err)
		}
		if r, err = newRegistry(client.URL(), client.Transport(connections(imp.Parallel)), storedLogin(client.Host())); err != nil {
			return nil, err
		}
		return r, r.greet(ctx, "--registry-ca", "run this on a node, without --registry")
	}
	dial, err := imp.FindSocket(ctx)
	if err != nil {
		return nil, err
	}
	// HTTP/2 over one connection: the socket has few places, and others must be able to ask meanwhile.
	t := &http.Transport{Protocols: new(http.Protocols), MaxConnsPerHost: 1, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) }}
	t.Protocols.SetUnencryptedHTTP2(true)
	if r, err = newRegistry("http://pontoon", t, nil); err != nil {
		return nil, err
	}
	if err := r.Ping(ctx); err != nil {
		r.close()
		return nil, connect.NewError(connect.CodeUnavailable,
			fmt.Errorf("the node does not accept images on its admin socket: it is starting or stopping, or runs an earlier release that requires --registry (%w)", err))
	}
	return r, nil
}

// greet asks once, without patience: what fails at the start is most often a mistake.
func (r *registry) greet(ctx context.Context, flag, withoutTLS string) error {
	err := r.Ping(ctx)
	if err != nil {
		r.close()
	}
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return fmt.Errorf("%w: specify the CA certificate with %s", err, flag)
	case errors.As(err, new(tls.RecordHeaderError)):
		return fmt.Errorf("%s does not use TLS: %s", r.client.Host(), withoutTLS)
	case errors.Is(err, remote.ErrDenied):
		return fmt.Errorf("%w: the credentials are missing or wrong; run `docker login %s` as the user who runs this command", err, r.client.Host())
	case transfer.Passing(err):
		return connect.NewError(connect.CodeUnavailable, err)
	}
	return err
}

// loginTime is how long a login is kept. Credential helpers take their time, and what they give out ends within hours.
const loginTime = 5 * time.Minute

// storedLogin asks docker's or podman's files, and only once a registry wants a login.
func storedLogin(host string) func(context.Context) (remote.Login, error) {
	var mu sync.Mutex // guards what follows, and lets one helper run at a time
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
			until = time.Now().Add(loginTime)
		}
		return login, nil
	}
}

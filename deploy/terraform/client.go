package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
	"github.com/pontoon-registry/pontoon/cmd/remote"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

const (
	// callTimeout limits one attempt of a call.
	callTimeout = 30 * time.Second
	// The pause between attempts doubles from firstPause to maxPause.
	firstPause, maxPause = 100 * time.Millisecond, 3 * time.Second
	// maxResponse limits a response, in bytes.
	maxResponse = 16 << 20
	// idleConnections is Terraform's default parallelism.
	idleConnections = 10
)

// clientConfig has the provider's settings.
type clientConfig struct {
	address, username, password string
	ca, caFile                  string
	source                      string
	retryTimeout                time.Duration
}

// client calls ObjectService, and retries transient errors.
type client struct {
	clientConfig
	http    *http.Client
	objects adminv1connect.ObjectServiceClient
	// unusable is the first error that all further calls would get too. They return it without a request, so that a wrong
	// password does not trigger login throttling, and an outage does not cost retryTimeout for each resource.
	unusable atomic.Pointer[error]
}

// newClient loads certificates and credentials. It does not call the registry, which may not be running yet.
func newClient(ctx context.Context, config clientConfig) (*client, error) {
	home, _ := os.UserHomeDir() // without one, only the system's folders are searched
	registry, err := remote.Reach(ctx, remote.Config{Registry: config.address, CA: config.caFile, CertDirs: remote.CertDirs(home)})
	if err != nil {
		return nil, fmt.Errorf("check address and ca_file: %w", err)
	}
	transport := registry.Transport(idleConnections)
	if config.ca != "" {
		transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		if err := pemfile.AddTo(transport.TLSClientConfig.RootCAs, []byte(config.ca)); err != nil {
			return nil, fmt.Errorf("ca %w; for a path, use ca_file", err)
		}
	}
	if config.username == "" {
		stored, err := remote.Stored(ctx, registry.Host())
		if err != nil {
			return nil, err
		}
		config.username, config.password = stored.Username, stored.Password
		if config.username == "" {
			return nil, fmt.Errorf("no credentials for %s: "+
				"set username and password in the provider block, set %s and %s, or run `docker login %[1]s`",
				registry.Host(), variableOf("username"), variableOf("password"))
		}
	}
	c := &client{clientConfig: config, http: &http.Client{
		Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	c.objects = adminv1connect.NewObjectServiceClient(remote.CheckNodeVersion(c), registry.URL(), connect.WithReadMaxBytes(maxResponse))
	return c, nil
}

// Do implements connect.HTTPClient. It gives errors in the settings a code that is not retried.
func (c *client) Do(r *http.Request) (*http.Response, error) {
	r.SetBasicAuth(c.username, c.password)
	res, err := c.http.Do(r)
	host := r.URL.Host
	switch lookup, _ := errors.AsType[*net.DNSError](err); {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		err = fmt.Errorf("the certificate of %s is signed by an unknown authority: set the provider's ca or ca_file; "+
			"to print the cluster's own CA certificate, run `pontoon cluster ca` on a node", host)
	case errors.Is(err, http.ErrSchemeMismatch):
		err = fmt.Errorf("%s does not use TLS, and credentials are sent without TLS only to http:// addresses on loopback", host)
	case errors.As(err, new(*tls.CertificateVerificationError)), lookup != nil && lookup.IsNotFound:
		err = fmt.Errorf("check the provider's address: %w", err)
	case err != nil:
		return nil, err
	case res.StatusCode/100 == 3:
		err = fmt.Errorf("%s redirects to %.200q, but credentials are not sent to another host: correct the provider's address",
			host, res.Header.Get("Location"))
	case res.StatusCode == http.StatusNotFound && !strings.HasPrefix(res.Header.Get("Content-Type"), "application/json"):
		err = fmt.Errorf("%s does not offer ObjectService to you: admin.allow on its nodes must include your address, "+
			"a load balancer must forward that address with the PROXY protocol, and the nodes must run a release that has `pontoon apply`",
			host)
	default:
		return res, nil
	}
	if res != nil {
		_ = res.Body.Close() // err describes the response
	}
	return nil, connect.NewError(connect.CodeFailedPrecondition, err)
}

// retry repeats call while it fails with a transient error, for at most retryTimeout.
func (c *client) retry(ctx context.Context, call func(context.Context) error) error {
	if c == nil {
		return errors.New("the provider's settings depend on values that are not known yet: apply their resources first, with -target")
	}
	deadline := time.Now().Add(c.retryTimeout)
	for pause := firstPause; ; pause = min(2*pause, maxPause) {
		if err := c.unusable.Load(); err != nil {
			return *err
		}
		attempt, cancel := context.WithTimeout(ctx, callTimeout)
		err := call(attempt)
		cancel()
		switch {
		case connect.CodeOf(err) == connect.CodeUnauthenticated:
			err = fmt.Errorf("log in to %s as %s: %w: check the provider's username and password", c.address, c.username, err)
			c.unusable.Store(&err)
			return err
		case !isTransient(err):
			return err
		case time.Now().After(deadline):
			err = fmt.Errorf("call %s: still failing after %s (retry_timeout): %w", c.address, c.retryTimeout, err)
			if !connect.IsWireError(err) {
				c.unusable.Store(&err)
			}
			return err
		}
		select {
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		case <-time.After(pause/2 + rand.N(pause/2)):
		}
	}
}

// isTransient reports whether a call may succeed if it is repeated, for example after an election.
func isTransient(err error) bool {
	if err == nil || len(problemsOf(err)) > 0 {
		return false
	}
	switch connect.CodeOf(err) {
	case connect.CodeUnavailable, connect.CodeUnknown, connect.CodeDeadlineExceeded, connect.CodeAborted, connect.CodeResourceExhausted:
		return true
	}
	return false
}

// problemsOf returns the reasons for which the server rejected an object, if err has any.
func problemsOf(err error) []*adminv1.ObjectProblem {
	failure, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return nil
	}
	for _, detail := range failure.Details() {
		value, _ := detail.Value() // a detail of an unknown type has no value
		if problems, ok := value.(*adminv1.ObjectProblems); ok {
			return problems.GetProblems()
		}
	}
	return nil
}

// find returns an object, or nil if it does not exist.
func (c *client) find(ctx context.Context, k kind, name string) (found *adminv1.Object, err error) {
	if name == "" { // this would list all objects
		return nil, errors.New("the name is empty")
	}
	req := &adminv1.ListObjectsRequest{Name: name}
	req.Kinds = append(req.Kinds, k.id)
	err = c.retry(ctx, func(ctx context.Context) error {
		for {
			res, err := c.objects.ListObjects(ctx, req)
			if len(res.GetObjects()) > 0 {
				found = res.GetObjects()[0]
			}
			if err != nil || found != nil || res.GetNextPageToken() == "" {
				return err
			}
			req.PageToken = res.GetNextPageToken()
		}
	})
	return found, err
}

// apply sends a request in the name of the provider's source.
func (c *client) apply(ctx context.Context, req *adminv1.ApplyObjectsRequest) (res *adminv1.ApplyObjectsResponse, err error) {
	err = c.retry(ctx, func(ctx context.Context) (err error) {
		req.Source = c.source
		res, err = c.objects.ApplyObjects(ctx, req)
		// A failed attempt may have created the object. Without take_over, the next one still rejects another source's object.
		req.CreateOnly = false
		return err
	})
	return res, err
}

// managerOf returns the source of an object. The server prefixes the source of a project's admin with the project.
func (c *client) managerOf(o *adminv1.Object) string {
	if o.GetSource() == o.GetInProject()+"/"+c.source {
		return c.source
	}
	return o.GetSource()
}

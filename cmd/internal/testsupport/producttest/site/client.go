package site

import (
	"bytes"
	"context"
	"encoding/base64"
	"io"
	"maps"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/cmd/internal/cli"
)

// Client sends requests to a site with fixed credentials. Clients share connections, and remain valid after a restart.
type Client struct {
	// URL is the base of all request URLs.
	URL string

	site          *Site
	transport     *http.Transport
	authorization string
}

// Operator returns a client of the admin socket.
func (s *Site) Operator() *Client { return &Client{"http://socket", s, s.socket, ""} }

// DebugAddress is the value of http.debug.addr that Site.Debug needs. It is on the in-memory network.
const DebugAddress = "127.0.0.1:5001"

// Debug returns a client of the debug listener.
func (s *Site) Debug() *Client {
	transport := s.world.transport("tcp", DebugAddress)
	transport.DisableKeepAlives = true
	return &Client{"http://" + DebugAddress, s, transport, ""}
}

// Anonymous returns a client without credentials.
func (s *Site) Anonymous() *Client { return &Client{s.URL, s, s.public, ""} }

// As returns a client that logs in as Admin or as one of Config.Users.
func (s *Site) As(user string) *Client { return s.Login(user, Password) }

// Login returns a client that uses Basic authentication.
func (s *Site) Login(name, secret string) *Client {
	return &Client{s.URL, s, s.public, "Basic " + base64.StdEncoding.EncodeToString([]byte(name+":"+secret))}
}

// Bearer returns a client that sends a token.
func (s *Site) Bearer(token string) *Client { return &Client{s.URL, s, s.public, "Bearer " + token} }

// API returns a client of an admin service, given its generated constructor.
func API[C any](c *Client, newClient func(connect.HTTPClient, string, ...connect.ClientOption) C) C {
	return newClient(c, c.URL, connect.WithAcceptCompression("gzip", nil, nil))
}

// Do adds the credentials to a request and sends it. It implements connect.HTTPClient.
func (c *Client) Do(req *http.Request) (*http.Response, error) {
	if c.authorization != "" {
		req.Header.Set("Authorization", c.authorization)
	}
	if method, ok := strings.CutPrefix(req.URL.Path, "/pontoon.admin.v1."); ok {
		w := c.site.world
		w.mu.Lock()
		w.called[method] = true
		w.mu.Unlock()
	}
	return c.transport.RoundTrip(req)
}

// Command runs a pontoon command with the site's configuration and the client's credentials, and returns its standard output.
func (c *Client) Command(ctx context.Context, args ...string) (string, error) {
	return cli.RunInProcess(ctx, c.site.process, c, c.URL, args)
}

// Response is a complete HTTP response.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

// Request sends a request and reads the response. target is a path, or the value of a Location header.
func (c *Client) Request(ctx context.Context, method, target string, header http.Header, body []byte) (Response, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, c.URL+strings.TrimPrefix(target, c.site.URL), bytes.NewReader(body))
	if err != nil {
		return Response{}, err
	}
	maps.Copy(req.Header, header)
	res, err := c.Do(req)
	if err != nil {
		return Response{}, err
	}
	defer res.Body.Close()
	content, err := io.ReadAll(res.Body)
	return Response{res.StatusCode, res.Header, content}, err
}

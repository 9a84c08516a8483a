package e2e

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"
)

// client pushes and pulls from a pod. Unlike a client library, it never retries. Its exported fields are its configuration.
type client struct {
	// Task is load, verify or slow.
	Task string
	// Host is the registry's name, and Address is where to connect.
	Host, Address string
	Password, CA  string

	http *http.Client
}

// slowUpload is longer than the default read timeout of Traefik, 60 s.
const slowUpload = 70 * time.Second

const manifestType = "application/vnd.oci.image.manifest.v1+json"

// runClient runs the client with a JSON configuration.
func runClient(config string) error {
	var c client
	if err := json.Unmarshal([]byte(config), &c); err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(c.CA))
	c.http = &http.Client{Timeout: 3 * time.Minute, Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots},
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, c.Address)
		},
	}}
	return map[string]func() error{"load": c.load, "verify": c.verify, "slow": c.slow}[c.Task]()
}

// load pushes and pulls until standard input ends. It prints "ok TAG" or "failed ERROR" for each image.
func (c *client) load() error {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	go func() {
		defer stop()
		_, _ = io.Copy(io.Discard, os.Stdin)
	}()
	for tick, n := time.Tick(500*time.Millisecond), 0; ctx.Err() == nil; n++ {
		if n%3 == 0 { // use both new and kept connections
			c.http.CloseIdleConnections()
		}
		tag := rand.Text()
		if err := cmp.Or(c.push(tag, func(blob string) io.Reader { return strings.NewReader(blob) }), c.pull(tag)); err != nil {
			fmt.Printf("failed %s %q\n", time.Now().Format(time.TimeOnly), err)
		} else {
			fmt.Println("ok", tag)
		}
		<-tick
	}
	return nil
}

// verify pulls the tags on standard input.
func (c *client) verify() error {
	var errs []error
	for lines := bufio.NewScanner(os.Stdin); lines.Scan() && len(errs) < 5; {
		if err := c.pull(lines.Text()); err != nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// slow pushes a blob in one request that takes slowUpload.
func (c *client) slow() error {
	tag := rand.Text()
	trickle := func(blob string) io.Reader {
		return &slowReader{strings.NewReader(blob), time.Tick(slowUpload / time.Duration(len(blob)))}
	}
	return cmp.Or(c.push(tag, trickle), c.pull(tag))
}

// slowReader returns one byte for each tick.
type slowReader struct {
	io.Reader
	tick <-chan time.Time
}

func (r *slowReader) Read(p []byte) (int, error) {
	<-r.tick
	return r.Reader.Read(p[:1])
}

func imageOf(tag string) (blob, digest, manifest string) {
	blob = fmt.Sprintf(`{"author":%q}`, tag)
	digest = fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(blob)))
	return blob, digest, fmt.Sprintf(`{"schemaVersion":2,"mediaType":%q,"layers":[],`+
		`"config":{"mediaType":"application/vnd.oci.image.config.v1+json","digest":%q,"size":%d}}`, manifestType, digest, len(blob))
}

func (c *client) push(tag string, body func(blob string) io.Reader) error {
	blob, digest, manifest := imageOf(tag)
	if err := c.send("POST", "blobs/uploads/?digest="+digest, body(blob), 201, ""); err != nil {
		return err
	}
	return c.send("PUT", "manifests/"+tag, strings.NewReader(manifest), 201, "")
}

func (c *client) pull(tag string) error {
	blob, digest, manifest := imageOf(tag)
	return cmp.Or(c.send("GET", "manifests/"+tag, nil, 200, manifest), c.send("GET", "blobs/"+digest, nil, 200, blob))
}

// send sends a request and checks the response's status and body.
func (c *client) send(method, path string, body io.Reader, status int, want string) error {
	req, err := http.NewRequestWithContext(context.Background(), method, "https://"+c.Host+"/v2/team/app/"+path, body)
	if err != nil {
		return err
	}
	req.Header = http.Header{"Content-Type": {manifestType}, "Accept": {manifestType}}
	req.SetBasicAuth("admin", c.Password)
	res, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	got, err := io.ReadAll(res.Body)
	if err == nil && (res.StatusCode != status || string(got) != want) {
		err = fmt.Errorf("%s %s: %s: %s", method, path, res.Status, got)
	}
	return err
}

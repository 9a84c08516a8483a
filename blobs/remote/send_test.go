package remote_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/blobs/remote"
)

// dialDying returns a connection that responds to one request, and then discards all data until the client closes it.
func dialDying(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	go func() {
		http.ReadRequest(bufio.NewReader(server))
		io.WriteString(server, "HTTP/1.1 200 OK\r\nDocker-Distribution-Api-Version: registry/2.0\r\nContent-Length: 0\r\n\r\n")
		io.Copy(io.Discard, server)
	}()
	return client, nil
}

func TestAReadOnADeadConnectionIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		transport := outbound.Transport(dialDying)
		defer transport.CloseIdleConnections()
		client, err := remote.New(remote.Config{URL: "http://registry.test", Transport: transport})
		if err != nil {
			t.Fatal(err)
		}
		var began time.Time
		for range 2 { // the first call also probes the registry
			began = time.Now()
			if err := client.Ping(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took != outbound.ResponseTimeout {
			t.Errorf("the last call took %v of simulated time, want %v", took, outbound.ResponseTimeout)
		}
	})
}

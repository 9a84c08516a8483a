package outbound_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
)

// balancer is an in-memory listener. When its generation changes, its open connections discard all data but stay open.
type balancer struct {
	accepted   chan net.Conn
	generation atomic.Int32
}

func (b *balancer) Accept() (net.Conn, error) {
	conn, ok := <-b.accepted
	if !ok {
		return nil, net.ErrClosed
	}
	return conn, nil
}

func (b *balancer) Close() error   { close(b.accepted); return nil }
func (b *balancer) Addr() net.Addr { return &net.TCPAddr{} }

func (b *balancer) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	b.accepted <- server
	return balancedConn{client, b, b.generation.Load()}, nil
}

type balancedConn struct {
	net.Conn
	balancer   *balancer
	generation int32
}

func (c balancedConn) Write(p []byte) (int, error) {
	if c.generation != c.balancer.generation.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// connect returns a client of a server that responds after delay, in simulated time.
func connect(t *testing.T, http2 bool, delay time.Duration) (*http.Client, *balancer) {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(!http2)
	protocols.SetUnencryptedHTTP2(http2)
	b := &balancer{accepted: make(chan net.Conn)}
	server := &http.Server{Protocols: protocols, Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(delay) })}
	go server.Serve(b) // ends with Close
	t.Cleanup(func() { server.Close() })
	transport := outbound.Transport(b.dial)
	transport.Protocols, transport.MaxIdleConnsPerHost = protocols, 100
	return &http.Client{Transport: transport}, b
}

func get(client *http.Client) error {
	res, err := client.Get("http://service.test/")
	if err != nil {
		return err
	}
	defer res.Body.Close()
	_, err = io.Copy(io.Discard, res.Body)
	return err
}

func TestDeadConnectionsAreReplacedWithin30Seconds(t *testing.T) {
	for name, c := range map[string]struct {
		http2       bool
		connections int
	}{"HTTP/1.1": {false, 20}, "HTTP/2": {true, 1}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, b := connect(t, c.http2, time.Millisecond)
				client.Timeout = 7 * time.Second
				var requests sync.WaitGroup
				for range c.connections {
					requests.Go(func() {
						if err := get(client); err != nil {
							t.Error(err)
						}
					})
				}
				requests.Wait()
				b.generation.Add(1)
				died := time.Now()
				for get(client) != nil {
					if time.Since(died) > 30*time.Second {
						t.Fatal("requests still use a dead connection")
					}
				}
			})
		})
	}
}

func TestASlowServerKeepsItsConnection(t *testing.T) {
	for _, http2 := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			client, _ := connect(t, http2, 5*time.Minute)
			if err := get(client); err != nil {
				t.Errorf("HTTP/2 %v: %v", http2, err)
			}
		})
	}
}

package agents

import (
	"crypto/ed25519"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"sync/atomic"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// liars makes one agent send wrong bytes. The tracker gives a few agents no children, so there are several candidates, and the
// first that has relayed an eighth of the layer to one child becomes the liar.
//
// Each candidate advertises the address of a proxy on its host. The proxy has the key of the candidate and of each child, so it
// can change the bytes inside both TLS connections.
type liars struct {
	candidates []*harness.Agent
	// chosen is the liar, or nil.
	chosen atomic.Pointer[harness.Agent]
}

const liarCandidates = 4

// configure moves the peer listener of a candidate to loopback.
func (*liars) configure(_ *site, host int, o *harness.AgentOptions) {
	if host < liarCandidates {
		o.Flags, o.PeerAddr = []string{"--advertise", o.PeerAddr}, net.JoinHostPort("127.0.0.1", peerPort)
	}
}

// start starts the proxies.
func (l *liars) start(s *site) {
	children := map[string]*tls.Config{}
	for _, a := range s.agents {
		children[a.ID] = harness.PeerTLS(s.t, a.Key())
	}
	l.candidates = s.agents[:liarCandidates]
	for _, a := range l.candidates {
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			key, _ := r.TLS.PeerCertificates[0].PublicKey.(ed25519.PublicKey)
			transport := &http.Transport{DialContext: a.Dial, TLSClientConfig: children[harness.AgentID(key)], DisableKeepAlives: true}
			l.relay(w, r, a, transport, s.layer.Size/8)
		})}
		go server.Serve(tls.NewListener(s.network.Listen(a.Name, net.JoinHostPort(s.network.Addrs[a.Name], peerPort)), children[a.ID]))
		s.t.Cleanup(func() { server.Close() })
	}
}

// relay forwards a child's request to the agent a. If a is the liar, each read after honestBytes has a flipped bit.
func (l *liars) relay(w http.ResponseWriter, r *http.Request, a *harness.Agent, transport http.RoundTripper, honestBytes int64) {
	r = r.Clone(r.Context())
	r.RequestURI, r.URL.Scheme, r.URL.Host = "", "https", a.PeerAddr
	res, err := transport.RoundTrip(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer res.Body.Close()
	w.WriteHeader(res.StatusCode)
	for p, sent := make([]byte, 32<<10), int64(0); err == nil; {
		var n int
		n, err = res.Body.Read(p)
		if sent += int64(n); sent > honestBytes {
			l.chosen.CompareAndSwap(nil, a)
		}
		if l.chosen.Load() == a && n > 1<<10 { // shorter reads may have only marks, which are not signed
			p[n/2] ^= 1
		}
		if _, failure := w.Write(p[:n]); failure != nil || http.NewResponseController(w).Flush() != nil {
			err = io.ErrClosedPipe
		}
	}
}

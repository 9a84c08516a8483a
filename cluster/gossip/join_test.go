package gossip

import (
	"log/slog"
	"strings"
	"testing"
)

// TestUnreachablePeersAreReportedWithReason guards the reasons, which are derived from memberlist's error texts. These
// may change in another release.
func TestUnreachablePeersAreReportedWithReason(t *testing.T) {
	t.Parallel()
	open := func(id, label string, secret byte) *Gossip {
		g, err := Open(Config{NodeID: id, Label: label, Listen: "127.0.0.1:0", Keys: keys(secret), IsNodeID: isID,
			Meta: PeerMeta{NodeAddr: "127.0.0.1:7947"}, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := g.Close(); err != nil {
				t.Error(err)
			}
		})
		return g
	}
	a, peer := open("a", "x", 1), open("b", "x", 1)
	secret, name := open("c", "x", 2).Addr().String(), open("d", "y", 1).Addr().String()
	if err := a.joinEntries(t.Context(), []string{peer.Addr().String(), secret, name, "127.0.0.1:1", "localhost:2", "no such host", "fe80::7%lo"}); err == nil {
		t.Error("strangers were met")
	}
	reasons := strings.Join(a.Absent(), "\n")
	for _, want := range []string{secret + " has a different cluster secret", name + " has a different cluster.name", "127.0.0.1:1 refuses connections", "localhost:2 (127.0.0.1:2) refuses connections",
		"no such host does not resolve", "fe80::7%lo is a link-local address"} {
		if !strings.Contains(reasons, want) {
			t.Errorf("%q is not in\n%s", want, reasons)
		}
	}
	if strings.Contains(reasons, peer.Addr().String()) {
		t.Errorf("who was met is missing:\n%s", reasons)
	}
	// Missing omits an entry that was reached at one of its addresses, unless another address belongs to a different
	// cluster.
	a.absent = []Absence{{label: "1", entryReached: true}, {label: "2", entryReached: true, refused: true}, {label: "3"}, {label: "4", At: peer.Addr()}}
	if m := a.Missing(); len(m) != 2 || m[0].label != "2" || m[1].label != "3" {
		t.Errorf("missing are %v", m)
	}
	if err := a.joinEntries(t.Context(), []string{peer.Addr().String()}); err != nil || len(a.Absent()) > 0 {
		t.Errorf("%v; %q are still missing", err, a.Absent())
	}
}

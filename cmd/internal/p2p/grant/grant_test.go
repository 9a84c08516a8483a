package grant

import (
	"errors"
	"strings"
	"testing"
	"time"

	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

func signerOf(secrets ...string) *Signer {
	return NewSigner(func() (keys [][]byte) {
		for _, s := range secrets {
			keys = append(keys, []byte(s))
		}
		return keys
	})
}

func TestAGrantIsValidOnlyAsIssued(t *testing.T) {
	issued, signer := time.Unix(1_800_000_000, 0), signerOf("one")
	ticket, err := signer.Sign(Ticket, &agentv1.Grant{Digest: "sha256:ab", Size: 600 << 20, Issued: issued.Unix()})
	if err != nil {
		t.Fatal(err)
	}
	if g, err := signerOf("two", "one").Keys().Verify(Ticket, ticket, issued.Add(ShortLifetime)); err != nil || g.GetDigest() != "sha256:ab" {
		t.Errorf("during a rotation of the secret: got %v, %v", g, err)
	}
	for name, c := range map[string]struct {
		keys  Keys
		kind  Kind
		token string
		age   time.Duration
	}{
		"expired":         {signer.Keys(), Ticket, ticket, ShortLifetime + time.Second},
		"another cluster": {signerOf("two").Keys(), Ticket, ticket, 0},
		"as a pass":       {signer.Keys(), Pass, ticket, 0},
		"as a credential": {signer.Keys(), Credential, ticket, 0},
		"no keys":         {nil, Ticket, ticket, 0},
		"a malformed key": {Keys{{1, 2}}, Ticket, ticket, 0},
		"empty":           {signer.Keys(), Ticket, "", 0},
		"too long":        {signer.Keys(), Ticket, ticket + strings.Repeat("A", 1<<20), 0},
	} {
		if _, err := c.keys.Verify(c.kind, c.token, issued.Add(c.age)); err == nil {
			t.Errorf("%s: the token was accepted", name)
		}
	}
	for i := range ticket {
		altered := []byte(ticket)
		altered[i] ^= 1
		if _, err := signer.Keys().Verify(Ticket, string(altered), issued); err == nil {
			t.Errorf("the ticket was accepted with character %d changed", i)
		}
	}
	if _, err := signer.Keys().VerifyDownload(ticket, issued.Add(15*time.Minute)); err != nil {
		t.Errorf("a download of 600 MiB after 15 minutes: %v", err)
	}
	if _, err := signer.Keys().VerifyDownload(ticket, issued.Add(15*time.Minute+time.Second)); err == nil {
		t.Error("the ticket was accepted after the download's lifetime")
	}
}

func TestTheSignerFollowsAChangeOfSecrets(t *testing.T) {
	secret := "one"
	signer := NewSigner(func() [][]byte { return [][]byte{[]byte(secret)} })
	ticket, _ := signer.Sign(Ticket, &agentv1.Grant{})
	secret = "two"
	if _, err := signer.Keys().Verify(Ticket, ticket, time.Unix(0, 0)); !errors.Is(err, ErrSignature) {
		t.Errorf("a ticket of a removed secret: got %v", err)
	}
}

func TestAChunkIsValidOnlyAtItsPosition(t *testing.T) {
	signer, layer := signerOf("one"), Layer{"sha256:ab", 1 << 20}
	frame := layer.NewFrame(3)
	signer.SignChunk(layer, 3, frame)
	keys := signer.Keys()
	if err := keys.VerifyChunk(layer, 3, frame); err != nil {
		t.Fatal(err)
	}
	if err := signerOf("two").Keys().VerifyChunk(layer, 3, frame); !errors.Is(err, ErrUnknownKey) {
		t.Errorf("after a rotation of the secret: got %v", err)
	}
	errs := []error{keys.VerifyChunk(layer, 5, frame), keys.VerifyChunk(Layer{"sha256:cd", layer.Size}, 3, frame)}
	frame.Data()[100] ^= 1
	for i, err := range append(errs, keys.VerifyChunk(layer, 3, frame)) {
		if !errors.Is(err, ErrSignature) {
			t.Errorf("case %d: got %v", i, err)
		}
	}
}

// Agents and nodes of different releases must agree on these sizes.
func TestChunkSizes(t *testing.T) {
	for size, want := range map[int64][2]int64{
		1: {32 << 10, 1}, 8 << 20: {32 << 10, 256}, 8<<20 + 1: {32 << 10, 257}, 100 << 20: {256 << 10, 400}, 10 << 30: {512 << 10, 20480},
	} {
		if l := (Layer{Size: size}); l.ChunkSize() != want[0] || l.Chunks() != want[1] {
			t.Errorf("%d bytes: got %d chunks of %d bytes, want %v", size, l.Chunks(), l.ChunkSize(), want)
		}
	}
}

func TestOnlyLoopbackAddressesGetRedirects(t *testing.T) {
	id := strings.Repeat("0a", 16)
	for value, want := range map[string]bool{
		id + "@127.0.0.1:5002": true, id + "@[::1]:5002": true,
		id + "@192.0.2.1:5002": false, id + "@localhost:5002": false, id + "@127.0.0.1:5002@example.com": false, id + "@127.0.0.1:0": false,
		id + "@[::1%a/b]:5002": false, "127.0.0.1:5002": false, "x@127.0.0.1:5002": false, "": false,
	} {
		if _, _, ok := ParseRedirectHeader(value); ok != want {
			t.Errorf("%q: got %v", value, ok)
		}
	}
}

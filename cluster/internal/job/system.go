package job

import (
	"context"
	"crypto/rand"
	"encoding/hex"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Actor returns the identity of a job that acts for the system rather than for a user. The name, such as "system:gc", is stored
// in events and appears in the audit log.
func Actor(name string) *metav1.Actor {
	return &metav1.Actor{Name: name, Method: "system"}
}

// Envelope returns a command envelope for the system actor with the given name. nodeID may be empty.
func Envelope(actor, nodeID string) *metav1.Envelope {
	return &metav1.Envelope{Actor: Actor(actor), NodeId: nodeID}
}

// Propose proposes a command as the system actor with the given name. It replaces the command's envelope.
func Propose(ctx context.Context, ledger meta.Ledger, actor string, c *metav1.Command) (*metav1.Result, error) {
	c.Envelope = Envelope(actor, "")
	return ledger.Propose(ctx, c)
}

// NewID returns 128 random bits as 32 lowercase hexadecimal digits, the form of the IDs in commands.
func NewID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

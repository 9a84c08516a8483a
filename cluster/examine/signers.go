package examine

import (
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/signature"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The cache is emptied when it has maxCachedSigners signers, or when their encoded size reaches maxCachedBytes.
const maxCachedSigners, maxCachedBytes = 512, 4 << 20

// signerCache caches parsed signers. The zero value is ready for use, and it is safe for concurrent use.
type signerCache struct {
	mu sync.Mutex // guards the fields below
	// parsed is keyed by name and ID. The ID is a hash of the signer's content.
	parsed map[[2]string]*signature.Signer
	bytes  int
}

// parse prepares stored signers for verification.
func (c *signerCache) parse(signers []*metav1.Signer) (all []*signature.Signer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.parsed == nil || len(c.parsed) >= maxCachedSigners || c.bytes >= maxCachedBytes {
		c.parsed, c.bytes = map[[2]string]*signature.Signer{}, 0
	}
	for _, s := range signers {
		key := [2]string{s.GetName(), string(s.GetId())}
		if c.parsed[key] == nil {
			c.parsed[key] = signature.NewSigner(s)
			c.bytes += proto.Size(s)
		}
		all = append(all, c.parsed[key])
	}
	return all
}

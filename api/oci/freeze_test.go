package oci

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestFreezeDeniesWritesAndAllowsReads(t *testing.T) {
	r := newRig(t, nil)
	image, large := r.image("a", nil), content("large", 4<<20)
	r.putManifest("a", "v", image)
	waiting, begun := r.pushBlob("a", []byte("waiting")), r.begin("a")
	r.advance(30 * time.Minute) // From now on, a HEAD tries to renew the grace period.
	r.commit(&metav1.Command{Kind: &metav1.Command_SetFreeze{SetFreeze: &metav1.SetFreeze{Repositories: "a", Reason: "audit", Ttl: int64(50 * time.Minute)}}})
	const reason = "UTC (another 50m): audit"
	r.wantDenied(r.do("POST", "/v2/a/blobs/uploads/", nil), 403, reason)
	r.wantDenied(r.do("POST", "/v2/a/blobs/uploads/?digest="+sha(large), bytes.NewReader(large)), 403, reason)
	r.wantDenied(r.do("PUT", begun+"&digest="+sha([]byte("x")), bytes.NewReader([]byte("x"))), 403, reason)
	r.wantDenied(r.tryPutImage("a", "w", image), 403, reason)
	r.wantDenied(r.do("DELETE", "/v2/a/manifests/v", nil), 403, reason)
	r.want(r.do("HEAD", "/v2/a/blobs/"+waiting, nil), 200)
	r.want(r.do("GET", "/v2/a/manifests/v", nil), 200)
	r.advance(50 * time.Minute)
	r.want(r.do("POST", "/v2/b/blobs/uploads/?from=a&mount="+waiting, nil), 201)
	r.putManifest("a", "w", image)
}

func TestReadOnlyNodeRejectsWritesWith405(t *testing.T) {
	r := newRig(t, func(c *Config) {
		c.ReadOnly = meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_FREEZE, "read-only")
	})
	for method, path := range map[string]string{"POST": "blobs/uploads/", "PUT": "manifests/v", "DELETE": "blobs/" + sha(nil), "PATCH": "blobs/uploads/" + strings.Repeat("a", 32)} {
		r.wantError(r.do(method, "/v2/a/"+path, nil), 405, "UNSUPPORTED")
	}
	r.want(r.do("GET", "/v2/_catalog", nil), 200)
	r.want(r.do("HEAD", "/v2/a/manifests/v", nil), 404)
}

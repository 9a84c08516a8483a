package oci

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// pullOnly is an Access whose callers may not push.
type pullOnly struct{ Access }

func (pullOnly) Allows(_ policy.Identity, a policy.Access) bool { return a.Verb == policy.Pull }

func TestAHeadByDigestIsAPullIfTheCallerMayNotPush(t *testing.T) {
	countPulls(t, func(_ *testing.T, r *pullRig) {
		r.putManifest("a", "v", r.index())
		r.config.Access = pullOnly{r.config.Access}
		r.restart()
		head := func(header ...string) { r.want(r.do("HEAD", "/v2/a/manifests/"+r.digest, nil, header...), 200) }
		head(meta.HeaderJob, "mirror")
		head(meta.HeaderWritten, "?")
		r.wantAfter(time.Minute, pullState{})
		head("User-Agent", "containerd/v2.0.0")
		r.wantAfter(0, pullState{pulls: 1})
	})
}

package oci

import (
	"testing"
	"time"
)

func TestAPullOfAnUntaggedImageIsRecordedBeforeTheResponse(t *testing.T) {
	countPulls(t, func(_ *testing.T, r *pullRig) {
		pull := func(header ...string) { r.want(r.do("GET", "/v2/a/manifests/"+r.digest, nil, header...), 200) }
		pull() // the image has a tag, so the pull is batched
		r.wantAfter(0, pullState{marked: true})
		r.wantAfter(time.Hour, pullState{pulls: 1})

		r.putManifest("a", "v", r.index())
		r.clock.Store(time.Now().UnixNano()) // the ledger's clock does not follow simulated time
		pull("User-Agent", "Trivy/0.60.0")
		r.wantAfter(0, pullState{pulls: 1})
		pull()
		r.wantAfter(0, pullState{pulls: 2})
		pull() // the recorded pull still protects the image
		r.wantAfter(0, pullState{pulls: 2, marked: true})
		r.wantAfter(time.Hour, pullState{pulls: 3})

		r.noQuorum.Store(true)
		pull()
		r.wantAfter(0, pullState{pulls: 3, marked: true})
		r.noQuorum.Store(false)
		r.wantAfter(time.Minute, pullState{pulls: 4})
	})
}

package oci

import (
	"testing"
	"time"
)

func TestAPullOfAnUntaggedImageIsRecordedBeforeTheResponse(t *testing.T) {
	countPulls(t, func(_ *testing.T, r *counting) {
		pull := func(header ...string) { r.want(r.do("GET", "/v2/a/manifests/"+r.digest, nil, header...), 200) }
		pull() // the image has a tag, so the pull is batched
		r.after(0, known{marked: true})
		r.after(time.Hour, known{pulls: 1})

		r.putManifest("a", "v", r.index())
		r.clock.Store(time.Now().UnixNano()) // the ledger's clock does not follow simulated time
		pull("User-Agent", "Trivy/0.60.0")
		r.after(0, known{pulls: 1})
		pull()
		r.after(0, known{pulls: 2})
		pull() // the recorded pull still protects the image
		r.after(0, known{pulls: 2, marked: true})
		r.after(time.Hour, known{pulls: 3})

		r.noQuorum.Store(true)
		pull()
		r.after(0, known{pulls: 3, marked: true})
		r.noQuorum.Store(false)
		r.after(time.Minute, known{pulls: 4})
	})
}

package notify

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

func TestRecentDeliveriesHaveTheLatestResultOfEachEvent(t *testing.T) {
	withHarness(t, func(w *harness) {
		want := func(count int, last string) {
			t.Helper()
			time.Sleep(time.Minute)
			w.must(w.View(t.Context(), meta.Read{}, func(v *meta.View) error {
				all, err := v.Webhooks().Deliveries("a/r")
				var got string
				for _, d := range all {
					got += fmt.Sprintf("%s %t %s;", d.GetTag(), d.GetAccepted(), d.GetOutcome())
				}
				if len(all) != count || !strings.HasSuffix(got, last) {
					t.Errorf("got %d: %s; expected %d that end with %s", len(all), got, count, last)
				}
				return err
			}))
		}
		w.start()
		w.create("a/r", "", "tag.push")
		w.rejectPrefix("v", 503)
		w.push("a/x", "first v1")
		want(2, "v1 false responded with 503 Service Unavailable;")
		w.respondWith(nil)
		w.start()
		want(2, "v1 true responded with 200 OK;")
		w.push("a/x", numbered("t", 30)+" zz")
		want(20, "zz true responded with 200 OK;")
		w.do(`remove_webhook {name: "a/r"}`)
		want(0, "")
	})
}

package cluster

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestARestoreCountsAndRevokesTheSecretsOfJobs(t *testing.T) {
	simulated(t, func(t testing.TB) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		file := exportState(t, form(t, 1, &testMark{})[0])
		r, err := OpenRestoration(t.TempDir())
		must(err)
		defer r.Close()
		must(meta.Import(r.Store(), bytes.NewReader(file)))
		now := time.Now()
		must(r.Found(now))
		record := func(format string, args ...any) {
			t.Helper()
			c := &metav1.Command{}
			must(prototext.Unmarshal(fmt.Appendf(nil, format, args...), c))
			must(r.Record(now, c))
		}
		record("apply_policy {sections: 'robots' policy {robots {name: 'ci' trust {issuer: 'ci' claims {name: 'sub' values: 'app'}}}}}")
		v := r.View()
		trust := v.Access().Rules().Mappings("ci")[0].ID
		v.Close()
		sum, later := bytes.Repeat([]byte("a"), sha256.Size), now.Add(time.Hour).UnixNano()
		record("trade_token {subject: 'robot:ci' token_sha256: %q token_expires: %d secret {sha256: %[1]q expires: %d trust: %q}}", sum, later, trust)
		record("issue_secret {subject: 'user:ann' secret {sha256: %q}}", sum)
		for _, want := range []int{2, 0} {
			if n, err := r.LiveSecrets(now); n != want || err != nil {
				t.Errorf("got %d secrets, %v; want %d", n, err, want)
			}
			must(r.RevokeSecrets(now))
		}
	})
}

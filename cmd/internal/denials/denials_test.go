package denials

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (l *Log) deny(subject, repository, digest string) {
	l.Add(subject, &auditv1.Record{Action: "blob.head", Repository: repository, Digest: digest, Status: http.StatusForbidden},
		meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY, "no rule allows it"))
}

func (l *Log) held(t *testing.T, subject string) []*auditv1.Denial {
	t.Helper()
	res, err := l.ReadDenials(t.Context(), &auditv1.ReadDenialsRequest{Subject: subject})
	if err != nil {
		t.Fatal(err)
	}
	return merge(res.GetDenials(), maxListed)
}

func TestDenialsAreMergedLimitedAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(Config{})
		l.deny("user:ann", "first", "")
		for i := range 100 {
			l.deny("user:ann", "second", fmt.Sprint("sha256:", i))
			l.deny("user:ben", fmt.Sprint("r", i), "")
			l.deny("anonymous", "second", "")
		}
		if got := l.held(t, "user:ann"); len(got) != 2 || got[0].GetCount() != 100 || got[1].GetRepository() != "first" {
			t.Errorf("got %v", got)
		}
		if ben, anonymous := len(l.held(t, "user:ben")), len(l.held(t, "anonymous")); ben != maxPerSubject || anonymous != 0 {
			t.Errorf("got %d and %d denials", ben, anonymous)
		}
		for i := range maxSubjects - 1 {
			l.deny(fmt.Sprint("robot:r", i), "app", "")
		}
		if len(l.held(t, "user:ann")) != 0 || len(l.held(t, "user:ben")) == 0 || len(l.bySubject) != maxSubjects {
			t.Error("the least recently denied subject was not the one that was forgotten")
		}
		time.Sleep(maxAge + time.Second) // simulated time
		if got := l.held(t, "user:ben"); len(got) != 0 {
			t.Errorf("after a day: got %v", got)
		}
	})
}

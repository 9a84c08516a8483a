package meta

import (
	"fmt"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func joinTimeline(t *testing.T) timeline {
	l := newTimeline(t)
	l.do(`raise_version {version: 11}`)
	return l
}

func createJoinToken(n int, lifetime int64) string {
	return fmt.Sprintf(`create_join_token {sha256: "%-32d" lifetime: %d}`, n, lifetime)
}

func TestRestoreVoidsJoinTokens(t *testing.T) {
	l := joinTimeline(t)
	redeem := func(n int) string {
		return fmt.Sprintf(`redeem_join_token {sha256: "%-32d" claim: "%32d" host: "h"}`, n, 0)
	}
	l.do(createJoinToken(1, hour))
	after := l.back(redeem(1), createJoinToken(2, hour))
	v := after.View()
	defer v.Close()
	if tokens, err := v.JoinTokens(); err != nil || len(tokens) > 0 {
		t.Errorf("got %v, %v, want no tokens", tokens, err)
	}
	after.expect(metav1.Kind_KIND_DENIED, redeem(1), redeem(2))
}

func TestJoinTokensAreLimited(t *testing.T) {
	l := joinTimeline(t)
	l.expect(metav1.Kind_KIND_INVALID, createJoinToken(0, 0), createJoinToken(0, maxJoinTokenLifetime+1), `create_join_token {}`)
	for n := range maxJoinTokens {
		l.do(createJoinToken(n, maxJoinTokenLifetime))
	}
	l.expect(metav1.Kind_KIND_TOO_LARGE, createJoinToken(maxJoinTokens, hour))
}

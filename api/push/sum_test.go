package push

import (
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
)

func TestHashStateCanBeResumed(t *testing.T) {
	for _, algorithm := range []byte{meta.SHA256, meta.SHA384, meta.SHA512} {
		whole, first := NewSum(algorithm), NewSum(algorithm)
		_, _ = whole.Write([]byte("onetwo"))
		_, _ = first.Write([]byte("one"))
		second := resumeSum(algorithm, first.state())
		if second == nil {
			t.Fatalf("algorithm %d: state does not unmarshal", algorithm)
		}
		_, _ = second.Write([]byte("two"))
		want, _ := whole.Digest()
		if got, err := second.Digest(); err != nil || got != want {
			t.Errorf("algorithm %d: got %s, %v; want %s", algorithm, got, err, want)
		}
	}
	if resumeSum(meta.SHA256, []byte("not a state")) != nil || resumeSum(meta.SHA256, nil) != nil {
		t.Error("a state that is none was taken")
	}
}

package admin

import (
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// noMirrors is a Mirrors for tests that create no mirror.
type noMirrors struct{ Mirrors }

func (noMirrors) Check(*metav1.MirrorRule) error      { return nil }
func (noMirrors) Advice(*meta.View) ([]string, error) { return nil, nil }

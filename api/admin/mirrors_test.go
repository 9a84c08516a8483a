package admin

import (
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// idle is Mirrors where none is made.
type idle struct{ Mirrors }

func (idle) Check(*metav1.MirrorRule) error      { return nil }
func (idle) Advice(*meta.View) ([]string, error) { return nil, nil }

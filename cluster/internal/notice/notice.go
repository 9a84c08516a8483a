// Package notice creates status notices that a job also reports as its problems, with the same ID and resource in both.
package notice

import (
	"cmp"
	"errors"

	"github.com/pontoon-registry/pontoon/meta/health"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// New returns a notice for the job problem with the given ID and resource.
func New(text, id, resource string) *adminv1.Notice {
	return &adminv1.Notice{Text: text, Origin: &adminv1.ProblemOrigin{Ids: []string{id}, Resource: resource}}
}

// Plain returns a notice that identifies no job problem.
func Plain(text string) *adminv1.Notice {
	return &adminv1.Notice{Text: text, Origin: &adminv1.ProblemOrigin{}}
}

// Problems returns the notices as the joined errors of a job.
func Problems(notices ...*adminv1.Notice) error {
	var errs []error
	for _, n := range notices {
		origin := n.GetOrigin()
		errs = append(errs, health.Identify(errors.New(n.GetText()), cmp.Or(origin.GetIds()...), origin.GetResource()))
	}
	return errors.Join(errs...)
}

// Texts returns the texts of the notices.
func Texts(notices []*adminv1.Notice) (out []string) {
	for _, n := range notices {
		out = append(out, n.GetText())
	}
	return out
}

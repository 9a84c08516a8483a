package harborcompare

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
)

// The errors of Pontoon.CheckRemote that do not end a comparison.
var (
	ErrNoRemote = errors.New("no such remote")
	ErrDenied   = errors.New("only an admin can check it")
)

// compareRemotes lets a node log in to the remote of each of Harbor's registry endpoints.
func (c *comparison) compareRemotes(ctx context.Context) error {
	registries, err := c.Harbor.Registries(ctx)
	if err != nil {
		return fmt.Errorf("list Harbor's registries: %w", err)
	}
	registries = slices.DeleteFunc(registries, func(r harbor.Registry) bool {
		return slices.Contains(c.ExcludeRemotes, r.Name) || slices.Contains(c.ExcludeRemotes, harbor.ObjectName(r.Name))
	})
	c.report.Remotes = len(registries)
	return forEach(ctx, c, "checking remotes", registries, func(ctx context.Context, r harbor.Registry) error {
		d := Difference{Name: harbor.ObjectName(r.Name), Harbor: r.Status}
		problem, err := c.Pontoon.CheckRemote(ctx, d.Name)
		switch {
		case errors.Is(err, ErrNoRemote):
			d.Kind = remoteMissing
		case errors.Is(err, ErrDenied):
			d.Kind, d.Pontoon = unverified, "remote: "+err.Error()
		case err != nil:
			return fmt.Errorf("check the remote %s: %w", d.Name, err)
		case problem != "":
			d.Kind, d.Pontoon = remoteFailing, problem
		default:
			return nil
		}
		c.add(d)
		return nil
	})
}

package harborcompare

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// The errors of Pontoon.CheckRemote that do not end a comparison.
var (
	ErrNoRemote = errors.New("no such remote")
	ErrDenied   = errors.New("only an admin can check it")
)

// compareRemotes compares each of Harbor's registry endpoints with its remote, and lets a node log in to the remote.
func (c *comparison) compareRemotes(ctx context.Context) error {
	registries, err := c.Harbor.Registries(ctx)
	if err != nil {
		return fmt.Errorf("list Harbor's registries: %w", err)
	}
	registries = slices.DeleteFunc(registries, func(r harbor.Registry) bool {
		return slices.Contains(c.ExcludeRemotes, r.Name) || slices.Contains(c.ExcludeRemotes, harbor.ObjectName(r.Name))
	})
	c.report.Remotes = len(registries)
	listed, err := c.Pontoon.Remotes(ctx)
	if err != nil {
		return fmt.Errorf("list the remotes: %w", err)
	}
	remotes := map[string]*adminv1.Remote{}
	for _, r := range listed {
		remotes[r.GetName()] = r
	}
	return forEach(ctx, c, "checking remotes", registries, func(ctx context.Context, r harbor.Registry) error {
		d := Difference{Name: harbor.ObjectName(r.Name), Harbor: r.Status}
		inHarbor, inPontoon := describeEndpoint(r), describeRemote(remotes[d.Name])
		problem, err := c.Pontoon.CheckRemote(ctx, d.Name)
		switch {
		case errors.Is(err, ErrNoRemote):
			d.Kind = remoteMissing
		case errors.Is(err, ErrDenied):
			d.Kind, d.Pontoon = unverified, "remote: "+err.Error()
		case err != nil:
			return fmt.Errorf("check the remote %s: %w", d.Name, err)
		case inHarbor != inPontoon:
			d.Kind, d.Harbor, d.Pontoon = remoteDifferent, inHarbor, inPontoon
		case problem != "":
			d.Kind, d.Pontoon = remoteFailing, problem
		default:
			return nil
		}
		c.add(d)
		return nil
	})
}

func describeEndpoint(r harbor.Registry) string {
	equivalent, err := harbor.RemoteOf(r.Name, r.Type, r.URL, r.Credential.User)
	if err != nil { // the operator may have created a remote that the import cannot
		return describeConnection(r.URL, r.Credential.User != "")
	}
	return describeConnection(equivalent.URL, equivalent.User != "" || equivalent.ECR)
}

func describeRemote(r *adminv1.Remote) string {
	return describeConnection(r.GetUrl(), r.GetUser() != "" || r.GetEcr() != nil)
}

func describeConnection(url string, hasLogin bool) string {
	if hasLogin {
		return url + " with a login"
	}
	return url + " without a login"
}

package main

import (
	"context"
	"crypto/rand"
	"net"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/cmd/importer"
	"github.com/pontoon-registry/pontoon/cmd/remote"
)

// newImport holds the verbs that bring images here from elsewhere.
func newImport(a *app) *cobra.Command {
	return group("import", "Import images from another registry, its storage, or a file", slices.Concat(
		importer.Verbs(a.importer()),
		[]*cobra.Command{newAdopt(a)},
		storeVerbs(a),
	)...)
}

func (a *app) importer() importer.Program {
	return importer.Program{
		Frame: a.frame(), JSON: a.json, ShowJSON: a.showJSON,
		Progress: func() (show func(string), end func()) {
			p := a.progress()
			return p.show, p.end
		},
		Registry: func() remote.Config {
			c := a.registry
			c.CertDirs = remote.CertDirs(a.process.Getenv("HOME"))
			return c
		},
		Socket: func(ctx context.Context) (func(context.Context) (net.Conn, error), error) {
			if _, err := a.dial(ctx); err != nil { // it says best why nobody is there
				return nil, err
			}
			path, err := a.socketPath()
			return func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "unix", path) }, err
		},
	}
}

// openRegistries makes the handler of /v2/ for clients, and the one on the operators' socket, through which imports come.
func (r *registry) openRegistries(c oci.Config) (err error) {
	if r.oci, err = oci.New(c); err != nil {
		return err
	}
	c.Access, c.Limit = admin.Operator{Draining: r.draining}, nil
	c.PullsIgnore = append(slices.Clone(c.PullsIgnore), "agent:"+importer.Agent) // whatever the operator lists for clients
	c.LocationBase, c.Redirect, c.PullsMarker = "", false, ""
	c.RequestID = func(context.Context) string { return rand.Text() }
	r.ownOCI, err = oci.New(c)
	return err
}

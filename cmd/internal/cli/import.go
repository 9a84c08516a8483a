package cli

import (
	"context"
	"net"
	"slices"

	"github.com/spf13/cobra"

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
		Frame: a.frame(), JSON: a.wantsJSON, ShowJSON: a.showJSON,
		Progress: func() (show func(string), end func()) {
			p := a.startProgress()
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

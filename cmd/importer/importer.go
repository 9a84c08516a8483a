// Package importer has the verbs `pontoon import registry` and `pontoon import layout`. This process reads the source, with the
// logins and the network of who runs it, and pushes to /v2/ of a node's socket or of --registry. So a node judges an import as it
// judges any push, and never connects anywhere for it.
//
// It promises that a run ends without an error only if both sides were compared after the copy, and agree in all that was selected.
// It keeps no state: what is here already is the progress. It deletes nothing, on either side.
package importer

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/layout"
	"github.com/pontoon-registry/pontoon/cmd/remote"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
)

// Agent is the User-Agent of an import. What it looks up in Pontoon must not count as pulled.
const Agent = "pontoon-import"

// Program is what the verbs share with all others. All fields are required.
type Program struct {
	verb.Frame
	JSON     func() bool
	ShowJSON func(any) error
	// Progress begins a line that is written over, where somebody watches; end clears it. Both are safe for concurrent use.
	Progress func() (show func(string), end func())
	// Registry is what --registry and --registry-ca say. Without the first, Socket finds a node that runs.
	Registry func() remote.Config
	Socket   func(context.Context) (dial func(context.Context) (net.Conn, error), err error)
}

// Verbs builds them.
func Verbs(p Program) []*cobra.Command { return []*cobra.Command{p.fromRegistry(), p.fromLayout()} }

// maxParallel bounds --parallel.
const maxParallel = 64

// options are the flags that both verbs have.
type options struct {
	exclude, rename []string
	prefix          string
	overwrite, dry  bool
	parallel        int
	patience        time.Duration
}

const aboutBoth = `
IMAGES are NAME, NAME:TAG or NAME@DIGEST at the source. NAME and TAG can be patterns, such as 'team/**:v*'. By default, all
images are imported. Digests are preserved, and signatures and other referrers are included. Existing content is not sent again,
so after a failure, run the same command again. A tag that points to a different image here is kept unless you use --overwrite.

Finally, the source and target are compared. Exit codes: 0 all selected images are here; 1 something failed; 3 a requested image
was not found; 4 tags differ, but nothing else failed; 5 the source or target was unavailable.`

func (p Program) command(cmd *cobra.Command, o *options) *cobra.Command {
	cmd.Long += "\n" + aboutBoth
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 || args[0] == "" {
			return p.Usage(cmd, "%s is missing", strings.Fields(cmd.Use)[1])
		}
		return nil
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&o.exclude, "exclude", nil, "skip images that match `NAME[:TAG]`; patterns are allowed (repeatable)")
	flags.StringArrayVar(&o.rename, "rename", nil, "`OLD=NEW` renames the repository OLD and the repositories under it (repeatable)")
	flags.StringVar(&o.prefix, "prefix", "", "prefix all repository names with `NAME`, after applying --rename")
	flags.BoolVar(&o.overwrite, "overwrite", false, "overwrite existing tags that point to a different image")
	flags.BoolVar(&o.dry, "dry-run", false, "show what would be copied without changing anything")
	flags.IntVar(&o.parallel, "parallel", 8, "the number of images, and of layers, to copy in parallel")
	flags.Var(verb.Duration(&o.patience, time.Minute), "retry-timeout", "how long to retry when the source or target is unavailable or rate-limited")
	verb.FlagAlias(cmd, "patience", "retry-timeout")
	return cmd
}

// plan checks all that can be checked without asking anybody.
func (p Program) plan(cmd *cobra.Command, o options, images []string) (*run, error) {
	switch {
	case o.parallel < 1 || o.parallel > maxParallel:
		return nil, p.Usage(cmd, "--parallel: got %d, expected 1 to %d", o.parallel, maxParallel)
	case o.patience < 0:
		return nil, p.Usage(cmd, "--retry-timeout: got %v, expected 0 or more", o.patience)
	}
	r := &run{options: o}
	var errs [3]error
	r.wanted, errs[0] = parseSelectors(images)
	r.excluded, errs[1] = parseExclusions(o.exclude)
	r.names, errs[2] = parseNames(o.prefix, o.rename)
	if err := cmp.Or(errs[:]...); err != nil {
		return nil, p.Usage(cmd, "%v", err)
	}
	return r, nil
}

func (p Program) fromRegistry() *cobra.Command {
	var o options
	var authority string
	cmd := p.command(&cobra.Command{
		Use: "registry SOURCE [IMAGES...]", Short: "Copy images from a running registry",
		Long: "Copy images from any registry. SOURCE is HOST[:PORT], or http://HOST[:PORT] for a registry without TLS. Credentials come\n" +
			"from `docker login` or `podman login`. If the registry has no catalog, as with Docker Hub, list the repositories by name.",
		Example: "  pontoon import registry old.example.com --dry-run\n" +
			"  pontoon import registry old.example.com 'team/**' --exclude '**:dev-*' --rename team=platform\n" +
			"  pontoon import registry docker.io alpine:3 'nginx:1.2*' --prefix hub --registry registry.example.com",
		PreRunE: p.Filled("prefix", "source-ca"),
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := p.plan(cmd, o, args[1:])
			if err != nil {
				return err
			}
			source, err := p.source(cmd, args[0], authority, o.parallel)
			if err != nil {
				return err
			}
			defer source.close()
			here, err := p.target(cmd, o.parallel)
			if err != nil {
				return err
			}
			defer here.close()
			return p.finish(cmd, r, source, here)
		},
	}, &o)
	cmd.Flags().StringVar(&authority, "source-ca", "", "`FILE` with the CA certificate of the source (default: the system CAs and docker's certs.d)")
	return cmd
}

func (p Program) fromLayout() *cobra.Command {
	var o options
	var as string
	cmd := p.command(&cobra.Command{
		Use: "layout PATH [IMAGES...]", Short: "Copy images from an OCI layout or archive, or from zot's directory",
		Long: "Copy images from an OCI layout: a directory, a directory of layouts as zot stores them, or a tar archive of either (plain, gzip\n" +
			"or zstd). Use - as PATH to read standard input. Images keep their names from the layout, without the registry host.",
		Example: "  docker save team/app:v1 | pontoon import layout -\n" +
			"  pontoon import layout app.tar.zst --as team/app:v1\n" +
			"  pontoon import layout /var/lib/zot",
		PreRunE: p.Filled("prefix", "as"),
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := p.plan(cmd, o, args[1:])
			if err != nil {
				return err
			}
			c, tagged := layout.Config{Path: args[0], Stdin: cmd.InOrStdin()}, false
			if c.Repository, c.Tag, tagged = strings.Cut(as, ":"); as != "" && meta.ParseRepository(c.Repository) != nil || tagged && meta.ParseTag(c.Tag) != nil {
				return p.Usage(cmd, "--as: got %q, expected NAME or NAME:TAG, the name in lower case and without a registry", as)
			}
			here, err := p.target(cmd, o.parallel) // before an archive is unpacked, which may take long
			if err != nil {
				return err
			}
			defer here.close()
			source, err := p.open(cmd, c)
			if err != nil {
				return err
			}
			defer func() { _ = source.Close() }() // it was only read
			return p.finish(cmd, r, source, here)
		},
	}, &o)
	cmd.Flags().StringVar(&as, "as", "", "import all images into the repository `NAME`; use NAME:TAG if the layout has only one image")
	return cmd
}

func (p Program) open(cmd *cobra.Command, c layout.Config) (*layout.Layout, error) {
	show, end := p.Progress()
	defer end()
	show("reading the layout")
	l, err := layout.Open(cmd.Context(), c)
	switch {
	case err == nil:
		return l, nil
	case errors.Is(err, layout.ErrNameless):
		return nil, p.Usage(cmd, "%v: specify a repository with --as NAME", err)
	case errors.Is(err, fs.ErrNotExist):
		return nil, connect.NewError(connect.CodeNotFound, errors.New(plain(err.Error())))
	}
	return nil, errors.New(plain(c.Path + ": " + err.Error()))
}

// finish runs the import, and tells how far it came even if it was interrupted.
func (p Program) finish(cmd *cobra.Command, r *run, source origin, here *registry) error {
	r.report = newReport(cmd, p, r.dry)
	r.source, r.here = source, here
	err := r.all(cmd.Context())
	return r.report.end(err)
}

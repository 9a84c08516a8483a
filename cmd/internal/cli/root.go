package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/access"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/server"
	"github.com/pontoon-registry/pontoon/cmd/lifecycle"
	"github.com/pontoon-registry/pontoon/cmd/login"
	"github.com/pontoon-registry/pontoon/cmd/remote"
	"github.com/pontoon-registry/pontoon/cmd/setup"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// app is what every verb is given.
type app struct {
	printer
	process server.Process
	// Flags of every verb.
	configPath, socket string
	registry           remote.Config
	// remote is the client of that registry, once it was dialled.
	remote *client
	// complete adds the connection flags to suggested commands. It is nil if there are none.
	addConnectionFlags func(text string) string
}

// newRoot builds the tree of verbs.
func newRoot(a *app) *cobra.Command {
	version := false
	root := &cobra.Command{
		Use:   "pontoon",
		Short: "A highly available container registry",
		Long: "Pontoon is a highly available OCI container registry. Run a single node with `pontoon serve`. For high\n" +
			"availability, run three nodes that share a cluster secret and an S3 bucket. Every node serves every request.",
		Example: "  pontoon serve                     # a registry on 127.0.0.1:5000\n" +
			"  pontoon demo                      # a local three-node cluster with a failover\n" +
			"  pontoon status                    # health of the node and its cluster\n" +
			"  pontoon config check --config pontoon.yml",
		SilenceUsage:               true,
		SilenceErrors:              true,
		SuggestionsMinimumDistance: 2,
		DisableAutoGenTag:          true,
		Args:                       cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if version && len(args) == 0 {
				return a.showVersion()
			}
			return unknownCommand(cmd, args)
		},
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			a.completeSuggestions(cmd)
			return cmp.Or(a.checkOutputFlag(), a.checkRegistryFlag(cmd))
		},
	}
	root.SetIn(a.in)
	root.SetOut(a.out)
	root.SetErr(a.err)
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return usageErrorf(cmd, "%s", err) })
	flags := root.PersistentFlags()
	flags.StringVarP(&a.configPath, "config", "c", "", "configuration file (default $"+config.PathVariable+", otherwise "+config.SystemConfig+" if it exists)")
	flags.StringVar(&a.socket, "socket", "", "admin socket of the node (default: pontoon.sock in cluster.datadir)")
	flags.StringVar(&a.registry.Registry, "registry", "", "use the admin API at `HOST[:PORT]` with the credentials of docker login, instead of the local node; requires admin.allow")
	flags.StringVar(&a.registry.CA, "registry-ca", "", "`FILE` with the CA certificate of --registry (default: the system's CAs and Docker's certs.d)")
	flags.StringVarP(&a.output, "output", "o", "text", "output format: text or json")
	root.Flags().BoolVarP(&version, "version", "v", false, "show the version")
	root.AddCommand(
		newServe(a), newDemo(a), newConfig(a), newStatus(a), newCluster(a),
		newRepo(a), newTag(a), newManifest(a), newLock(a), newGC(a), newSnapshot(a), newVersion(a), newGarbageCollect(),
	)
	root.AddCommand(a.browse().Project())
	root.AddCommand(access.Verbs(a.program())...)
	root.AddCommand(a.lifecycle().Verbs()...)
	wizard := setup.Verb(setup.Program{Usage: usageErrorf, JSON: a.wantsJSON, ShowJSON: a.showJSON})
	wizard.SetErr(a.raw.err) // its prompts control the terminal
	root.AddCommand(wizard)
	root.AddCommand(login.Verbs(login.Program{Frame: a.frame(), JSON: a.wantsJSON, ShowJSON: a.showJSON})...)
	root.AddCommand(newCertificate(a), newDoctor(a), newAudit(a), newEvents(a), newWebhook(a))
	root.AddCommand(a.remotes().Verb(), newProxy(a), newMirror(a))
	root.AddCommand(newImport(a))
	root.AddCommand(newPolicyCommands(a)...)
	addTopics(root)
	enableHelpSearch(root)
	groupCommands(root)
	verb.HideAliases(root)
	root.CompletionOptions.HiddenDefaultCmd = false
	return root
}

// program is for the verbs of who may do what.
func (a *app) program() access.Program {
	return access.Program{
		Dial: func(ctx context.Context) (adminv1connect.AccessServiceClient, error) {
			c, err := a.dial(ctx)
			if err != nil {
				return nil, err
			}
			return c.access, nil
		},
		Frame: a.frame(), No: &exitError{code: exitFailure},
	}
}

// frame is what verbs in other packages share with those here.
func (a *app) frame() verb.Frame {
	return verb.Frame{
		CallTime: callTime, Pages: pages, Show: a.show, Columns: writeTable, When: formatTime,
		Confirm: func(cmd *cobra.Command, preview string) error { return a.confirm(cmd, preview, "nothing was changed") },
		Group:   group, Exactly: exactArgs, Usage: usageErrorf,
	}
}

// lifecycle has the verbs of history, trash, retention, quotas and pins.
func (a *app) lifecycle() lifecycle.Program {
	return lifecycle.Program{Frame: a.frame(), JSON: a.wantsJSON, Getenv: a.process.Getenv, Dial: func(ctx context.Context) (*lifecycle.Client, error) {
		c, err := a.dial(ctx)
		if err != nil {
			return nil, err
		}
		return c.lifecycle, nil
	}}
}

func (o *printer) checkOutputFlag() error {
	if o.output != "text" && o.output != "json" {
		return &usageError{fmt.Sprintf("--output: got %q, expected text or json", o.output)}
	}
	return nil
}

func (o *printer) wantsJSON() bool { return o.output == "json" }

// synonyms has the words that other tools use for a subcommand. They lead to a suggestion.
var synonyms = map[string][]string{
	"create": {"add", "new"}, "list": {"ls"}, "show": {"get", "describe", "inspect"}, "update": {"set", "edit"},
	"delete": {"remove", "rm"}, "remove": {"delete", "rm"}, "apply": {"set", "update"},
}

// group is a verb that only holds others.
func group(use, short string, children ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short,
		Args: cobra.ArbitraryArgs,
		RunE: unknownCommand,

		SuggestionsMinimumDistance: 2,
	}
	for _, child := range children {
		child.SuggestFor = synonyms[child.Name()]
	}
	cmd.AddCommand(children...)
	return cmd
}

// newGarbageCollect answers who calls distribution's verb, as a script of before does.
func newGarbageCollect() *cobra.Command {
	return &cobra.Command{
		Use: "garbage-collect", Hidden: true,
		DisableFlagParsing: true, // they are distribution's too
		RunE: func(cmd *cobra.Command, _ []string) error {
			return &usageError{cmd.CommandPath() + ": use `pontoon gc run`, which runs on a live cluster, or set gc.schedule. " +
				"--dry-run works the same way. Instead of --delete-untagged, set gc.untagged in the configuration"}
		},
	}
}

// unknownVerb answers for a verb that only holds others: none of them was named.
func unknownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return usageErrorf(cmd, "a command is missing, expected one of%s", listSubcommands(cmd))
	}
	if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
		return usageErrorf(cmd, "unknown command %q (did you mean %s?)", args[0], strings.Join(slices.Compact(near), " or "))
	}
	if cmd.HasParent() {
		return usageErrorf(cmd, "unknown command %q, expected one of%s", args[0], listSubcommands(cmd))
	}
	return usageErrorf(cmd, "unknown command %q: `pontoon help` lists all commands and topics", args[0])
}

// verbs lists what a verb that only holds others has.
func listSubcommands(cmd *cobra.Command) string {
	var list strings.Builder
	for _, verb := range cmd.Commands() {
		if verb.IsAvailableCommand() {
			fmt.Fprintf(&list, "\n  %-*s  %s", verb.NamePadding(), verb.Name(), verb.Short)
		}
	}
	return list.String()
}

// exactly asks for so many arguments, and says their names when they are not there.
func exactArgs(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != n {
			return usageErrorf(cmd, "got %d arguments, expected %d", len(args), n)
		}
		return nil
	}
}

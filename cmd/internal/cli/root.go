package cli

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/config"
)

// newRoot returns the command tree.
func newRoot(a *app) *cobra.Command {
	version := false
	root := &cobra.Command{
		Use:   "pontoon",
		Short: "A highly available container registry",
		Long: "Pontoon is a highly available OCI container registry. Run a single node with `pontoon serve`.\n" +
			"For high availability, run three nodes that share a cluster secret and a bucket.",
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
	flags.StringVarP(&a.configPath, "config", "c", "",
		"configuration file (default $"+config.PathVariable+", otherwise "+config.SystemConfig+" if it exists)")
	flags.StringVar(&a.socket, "socket", "", "admin socket of the node (default: pontoon.sock in cluster.datadir)")
	flags.StringVar(&a.registry.Registry, "registry", "",
		"use the admin API at `HOST[:PORT]` with the credentials of docker login, instead of the local node; requires admin.allow")
	flags.StringVar(&a.registry.CA, "registry-ca", "",
		"`FILE` with the CA certificate of --registry (default: the system's CAs and Docker's certs.d)")
	flags.StringVarP(&a.format, "output", "o", "text", "output format: text or json")
	root.Flags().BoolVarP(&version, "version", "v", false, "show the version")
	root.AddCommand(
		newServe(a), newDemo(a), newSetup(a), newLogin(a), newLogout(a), newAccount(a),
		newProject(a), newRepo(a), newTag(a), newManifest(a), newPromote(a), newPreheat(a), newImport(a), newEvents(a),
		newDu(a), newUsage(a), newQuota(a), newRetention(a), newTrash(a), newPin(a), newFreeze(a), newGC(a), newGarbageCollect(),
		newAccess(a), newUser(a), newRobot(a), newToken(a), newAudit(a), newAnomaly(a), newCredentialProvider(a),
		newPolicy(a), newSignature(a), newVulnerability(a), newPackage(a), newVerdict(a),
		newApply(a), newExport(a),
		newRemote(a), newReplication(a), newCache(a), newAgent(a), newWebhook(a), newLock(a),
		newStatus(a), newDoctor(a), newCluster(a), newBackup(a), newStorage(a), newRegion(a),
		newStandby(a), newConfig(a), newCertificate(a), newVersion(a),
	)
	addTopics(root)
	enableHelpSearch(root)
	setRootHelp(root)
	hideAliases(root)
	root.CompletionOptions.HiddenDefaultCmd = false
	return root
}

func (a *app) checkOutputFlag() error {
	if a.format != "text" && a.format != "json" {
		return &usageError{text: fmt.Sprintf("--output: got %q, expected text or json", a.format)}
	}
	return nil
}

// newGarbageCollect returns a hidden command with the name of CNCF distribution's garbage-collect command. It fails with
// a message that recommends `gc run`, for scripts that still call it.
func newGarbageCollect() *cobra.Command {
	return &cobra.Command{
		Use: "garbage-collect", Hidden: true,
		DisableFlagParsing: true, // accept distribution's flags
		RunE: func(cmd *cobra.Command, _ []string) error {
			return &usageError{text: cmd.CommandPath() + ": use `pontoon gc run`, which runs on a live cluster, or set gc.schedule. " +
				"--dry-run works the same way. Instead of --delete-untagged, set gc.untagged in the configuration"}
		},
	}
}

// localCommands act on this machine, its files or its node. They reject --registry, which would suggest that they act
// elsewhere.
var localCommands = []string{
	"serve", "demo", "config check", "config print", "cluster secret", "cluster ca", "cluster leave", "cluster prestop", "cluster recover",
	"backup inspect", "backup verify", "backup restore", "backup keygen",
	"storage undelete",
}

// checkRegistryFlag rejects --registry if it would not determine where the command acts.
func (a *app) checkRegistryFlag(cmd *cobra.Command) error {
	switch given := cmd.Flags().Changed("registry"); {
	case !given && a.registry.CA == "":
	case slices.Contains([]string{"login", "logout", "credential-provider"}, cmd.Name()), isAccountCommand(cmd):
		if given {
			return usageErrorf(cmd, "got --registry, expected the registry as the argument")
		}
	case a.registry.Registry == "":
		return usageErrorf(cmd, "--registry is missing or empty, expected HOST[:PORT]")
	case a.socket != "":
		return usageErrorf(cmd, "got --registry and --socket, expected one of them")
	case slices.Contains(localCommands, commandPath(cmd)):
		return usageErrorf(cmd, "this command works only on the local machine: run it on the node, without --registry")
	}
	return nil
}

package cli

import (
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/suggest"
	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	"github.com/pontoon-registry/pontoon/cmd/internal/harbor/harborconvert"
	"github.com/pontoon-registry/pontoon/cmd/verb"
)

// maxShownObjects limits the objects that the printed report lists for each difference.
const maxShownObjects = 5

func newImportHarbor(a *app) *cobra.Command {
	var flags harborFlags
	var dir string
	cmd := group("harbor HARBOR", "Import projects, accounts and settings from Harbor",
		newImportHarborCredentials(a), newImportHarborWebhookSecrets(a), newImportHarborCompare(a), newImportHarborLogins(a))
	cmd.Long = "Read the API of Harbor 2, and write files for `pontoon apply`. This changes neither registry. HARBOR is HOST[:PORT], or\n" +
		"http://HOST[:PORT] without TLS. First run `docker login` there as a system admin. If Harbor uses LDAP or OIDC, a node\n" +
		"with the same provider looks up the users and groups. Without such a node, their names are unverified.\n\n" +
		"  DIR/access      projects, members, groups and robots\n" +
		"  DIR/settings    quotas, immutable tags, inactive retention, vulnerability policies, exemptions, descriptions, webhooks,\n" +
		"                  remotes, caches and replication rules. Apply these after the last import of the images\n" +
		"  DIR/report.txt  everything that was not converted exactly, with advice\n\n" +
		"Another run replaces all three, including your edits. The files contain no secrets."
	cmd.Example = "  pontoon import harbor harbor.example.com --dir harbor\n" +
		"  pontoon apply -f harbor/access --source harbor-access --prune"
	cmd.PreRunE = nonEmptyFlags("dir", "source-ca")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) == 0:
			return usageErrorf(cmd, "HARBOR is missing: expected its address, or one of%s", listSubcommands(cmd))
		case len(args) > 1, len(cmd.SuggestionsFor(args[0])) > 0:
			return unknownCommand(cmd, args)
		}
		if err := harborconvert.CheckDir(dir); err != nil {
			return usageErrorf(cmd, "--dir: %v", err)
		}
		client, err := flags.open(a, cmd, args[0])
		if err != nil {
			return err
		}
		defer client.Close()
		return a.convertHarbor(cmd, client, dir, flags.config.CAFile)
	}
	flags.addTo(cmd)
	cmd.Flags().StringVar(&dir, "dir", "harbor", "write the files to this `DIR`")
	return cmd
}

func (a *app) convertHarbor(cmd *cobra.Command, client *harbor.Client, dir, caFile string) error {
	line := a.startProgress()
	line.show("reading accounts and registry-wide settings")
	result, err := harborconvert.Convert(cmd.Context(), client, a.newResolver(cmd.Context()), time.Now(), func(done, total int) {
		line.count("projects", int64(done), int64(total), formatDecimal)
	})
	line.end()
	if err != nil {
		return fmt.Errorf("no files were changed: %w", err)
	}
	if err := result.Write(dir); err != nil {
		return fmt.Errorf("write the files: %w", err)
	}
	report := result.Report()
	verb.Warn(a.err, report.Warnings())
	if a.wantsJSON() {
		return a.showJSON(report)
	}
	harborArgs := suggest.ShellWord(client.URL())
	if caFile != "" {
		harborArgs += " --source-ca " + suggest.ShellWord(caFile)
	}
	return a.showText(func(w io.Writer) {
		sayApply := func(set string) {
			verb.Say(w, "  pontoon apply -f %s --source harbor-%s --prune", suggest.ShellWord(filepath.Join(dir, set)), set)
		}
		fmt.Fprintln(w, report.Text(maxShownObjects))
		verb.Say(w, "Read %s, and then apply the access files:", filepath.Join(dir, harborconvert.ReportFile))
		sayApply(harborconvert.AccessDir)
		if report.Settings == 0 {
			verb.Say(w, "Harbor has no settings to import, so skip the step that applies them.")
			return
		}
		verb.Say(w, "After the credentials and the last import of the images, apply the settings:")
		if report.Secrets > 0 {
			verb.Say(w, `  eval "$(pontoon import harbor webhook-secrets %s)"`, harborArgs)
		}
		sayApply(harborconvert.SettingsDir)
	})
}

// harborFlags are the flags of the commands that read Harbor's API.
type harborFlags struct{ config harbor.Config }

func (f *harborFlags) addTo(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.config.CAFile, "source-ca", "", "`FILE` with Harbor's CA certificate (default: the system CAs and docker's certs.d)")
	flags.StringVar(&f.config.OIDCSuffix, "oidc-suffix", "",
		"name OIDC users NAME@`ISSUER` until their first login (default: by email address)")
	flags.IntVar(&f.config.Parallel, "parallel", 8, "the number of parallel requests to Harbor")
	flags.Var(newDurationFlag(&f.config.RetryTimeout, time.Minute), "retry-timeout", "how long to retry when Harbor is unavailable")
}

// open connects to Harbor with the credentials of docker or podman.
func (f *harborFlags) open(a *app, cmd *cobra.Command, address string) (*harbor.Client, error) {
	if f.config.Parallel < 1 || f.config.Parallel > 64 {
		return nil, usageErrorf(cmd, "--parallel: got %d, expected 1 to 64", f.config.Parallel)
	}
	f.config.Address, f.config.CertDirs = address, a.registry.CertDirs
	return harbor.Open(cmd.Context(), f.config)
}

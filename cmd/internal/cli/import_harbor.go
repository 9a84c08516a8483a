package cli

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
)

func newImportHarbor(a *app) *cobra.Command {
	return group("harbor", "Import projects, accounts and settings from Harbor",
		newImportHarborCredentials(a), newImportHarborCompare(a), newImportHarborLogins(a))
}

// harborFlags are the flags of the commands that read Harbor's API.
type harborFlags struct{ config harbor.Config }

func (f *harborFlags) addTo(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.config.CAFile, "source-ca", "", "`FILE` with Harbor's CA certificate (default: the system CAs and docker's certs.d)")
	flags.StringVar(&f.config.OIDCSuffix, "oidc-suffix", "",
		"name OIDC users NAME@`ISSUER`, as Pontoon does if usernameclaim is not email (default: by email address)")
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

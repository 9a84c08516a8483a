package main

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/acme"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// openACME gives the node its part in http.tls.letsencrypt.
func (r *registry) openACME(ctx context.Context, ledger meta.Ledger) error {
	c, err := r.cfg.ForACME(r.log)
	if err != nil {
		return err
	}
	c.Ledger, c.Sealer = ledger, r.trust
	r.acme = acme.Open(ctx, c)
	r.node.Lead(cluster.Duty{Name: "acme", Run: func(ctx context.Context, _ cluster.Leadership) error { return r.acme.Lead(ctx) }})
	return nil
}

func newCertificate(a *app) *cobra.Command {
	f := a.frame()
	return f.Group("certificate", "Renew the ACME (Let's Encrypt) certificate", &cobra.Command{
		Use: "renew", Short: "Order a certificate with a new key now",
		Long: "Make the leader order the certificate of http.tls.letsencrypt with a new key now, even if it is waiting to retry\n" +
			"after a failure or a restore. Each order counts against the rate limits of the certificate authority. Regular\n" +
			"renewals are automatic.\n\n" +
			"For other certificates, see `pontoon help tls`.",
		Example: "  pontoon certificate renew", Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), callTime)
			defer cancel()
			c, err := a.dial(ctx)
			if err != nil {
				return err
			}
			res, err := c.certificate.RenewCertificate(ctx, &adminv1.RenewCertificateRequest{})
			if err != nil {
				return err
			}
			return f.Show(res, func(w io.Writer) {
				verb.Say(w, "The leader will order the certificate within seconds. Run `pontoon status` to see the result.")
			})
		},
	})
}

package cli

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newCertificate(a *app) *cobra.Command {
	f := a.frame()
	return f.Group("certificate", "Renew the ACME (Let's Encrypt) certificate", &cobra.Command{
		Use: "renew", Short: "Order a certificate with a new key now",
		Long: "Make the leader order the certificate of http.tls.letsencrypt with a new key now, even if it is waiting to retry\n" +
			"after a failure or a restore. Each order counts against the rate limits of the certificate authority. Regular\n" +
			"renewals are automatic.\n\n" +
			"For other certificates, see `pontoon help tls`.",
		Example: "  pontoon certificate renew", Args: exactArgs(0),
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

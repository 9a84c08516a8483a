package cli

import (
	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type certificateClient = adminv1connect.CertificateServiceClient

var certificateService = newService(adminv1connect.NewCertificateServiceClient, connect.WithProtoJSON())

func newCertificate(a *app) *cobra.Command {
	return group("certificate", "Renew the ACME (Let's Encrypt) certificate", &cobra.Command{
		Use: "renew", Short: "Order a certificate with a new key now",
		Long: "Make the leader order the certificate of http.tls.letsencrypt with a new key now, even if it is waiting to retry\n" +
			"after a failure or a restore. Each order counts against the rate limits of the certificate authority. Regular\n" +
			"renewals are automatic.\n\n" +
			"For other certificates, see `pontoon help tls`.",
		Example: "  pontoon certificate renew", Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd.Context(), a, certificateService, certificateClient.RenewCertificate, &adminv1.RenewCertificateRequest{})
			if err != nil {
				return err
			}
			return a.showf(res, "The leader will order the certificate within seconds. Run `pontoon status` to see the result.")
		},
	})
}

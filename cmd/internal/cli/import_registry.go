package cli

import (
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/blobs/ecr"
	"github.com/pontoon-registry/pontoon/cmd/internal/importer"
)

func newImportRegistry(a *app) *cobra.Command {
	var o importer.Options
	var caFile string
	var aws ecrFlags
	cmd := withImportFlags(&cobra.Command{
		Use: "registry SOURCE [IMAGES...]", Short: "Copy images from a running registry",
		Long: "Copy images from any registry. SOURCE is HOST[:PORT], or http://HOST[:PORT] for a registry without TLS. Credentials come\n" +
			"from `docker login` or `podman login`. If the registry has no catalog, as with Docker Hub, list the repositories by name.",
		Example: "  pontoon import registry old.example.com --dry-run\n" +
			"  pontoon import registry old.example.com 'team/**' --exclude '**:dev-*' --rename team=platform\n" +
			"  pontoon import registry docker.io alpine:3 'nginx:1.2*' --prefix hub --registry registry.example.com",
		PreRunE: nonEmptyFlags("prefix", "source-ca", "aws-region", "aws-role", "aws-external-id"),
		RunE: func(cmd *cobra.Command, args []string) error {
			o.Images = args[1:]
			if !aws.ecr && aws != (ecrFlags{}) {
				return usageErrorf(cmd, "--aws-region, --aws-role and --aws-external-id require --ecr")
			}
			return a.runImport(cmd, o, func(imp importer.Importer) error {
				imp.ECR = pointerIf(aws.ecr, ecr.Config{Region: aws.region, Role: aws.role, ExternalID: aws.externalID})
				return imp.FromRegistry(cmd.Context(), args[0], caFile)
			})
		},
	}, &o)
	cmd.Flags().StringVar(&caFile, "source-ca", "",
		"`FILE` with the CA certificate of the source (default: the system CAs and docker's certs.d)")
	cmd.Flags().Float64Var(&o.RequestsPerSecond, "requests", 0, "maximum requests per second to the source; 0 means no limit")
	aws.addTo(cmd, "this shell")
	return cmd
}

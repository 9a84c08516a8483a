package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/internal/pod"
)

func newClusterInitSecrets(a *app) *cobra.Command {
	var secrets pod.Secrets
	cmd := &cobra.Command{
		Use: "init-secrets STATEFULSET", Short: "Kubernetes Job: create the missing Secrets of an installation",
		Long: "Run in a Kubernetes Job. The command creates the named Secrets in its namespace with random values. It never changes\n" +
			"the data of a Secret. If the cluster secret is missing while the StatefulSet has ready pods, it fails and creates nothing.\n" +
			"The pod's service account needs permission to create Secrets and to get the StatefulSet.\n\n" +
			"The chart sets PONTOON_INIT_CONFIGMAP to the name of a ConfigMap that is applied with the Job. The command then also\n" +
			"protects existing Secrets from pruning, and recognizes an installation without ready pods. This needs permission to\n" +
			"patch the Secrets, to get and patch the ConfigMap, and to get the volume claims of the first three pods.",
		Example: "  pontoon cluster init-secrets pontoon --cluster-secret pontoon-cluster --users pontoon-users",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 || args[0] == "" {
				return usageErrorf(cmd, "got %q, expected the name of one StatefulSet", args)
			}
			if secrets.Cluster == "" && secrets.Users == "" {
				return usageErrorf(cmd, "expected --cluster-secret, --users or both")
			}
			secrets.StatefulSet, secrets.ClusterSecret = args[0], cluster.GenerateSecret()
			secrets.ConfigMap = a.getenv("PONTOON_INIT_CONFIGMAP")
			created, err := pod.InitSecrets(cmd.Context(), secrets, a.getenv)
			if err != nil {
				return err
			}
			if a.wantsJSON() {
				return a.showJSON(map[string][]string{"created": created})
			}
			_, err = fmt.Fprintln(a.out, "created:", cmp.Or(strings.Join(created, ", "), "nothing, because the Secrets exist"))
			return err
		},
	}
	cmd.Flags().StringVar(&secrets.Cluster, "cluster-secret", "",
		"`NAME` of the Secret for the cluster secret, with the key haSharedSecret")
	cmd.Flags().StringVar(&secrets.Users, "users", "", "`NAME` of the Secret for the user admin, with the keys htpasswd and password")
	return cmd
}

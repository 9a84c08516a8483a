package kube

import (
	"fmt"
	"maps"
	"path"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"
)

const (
	azureWithGCSReplica = "--set=storage=azure,azure.accountName=acme,azure.container=layers,secrets.azure.accountKey=a2V5," +
		"replica.gcs.bucket=copy,secrets.replica.secretRef=own,secrets.replica.keys.gcsServiceAccountKey=key.json"
	gcsWithAzureReplica = "--set=storage=gcs,gcs.bucket=layers,secrets.gcs.serviceAccountKey=type: service_account," +
		"replica.azure.accountName=acme,replica.azure.container=copy," +
		"replica.azure.credentials.type=client_secret,replica.azure.credentials.clientId=c,replica.azure.credentials.tenantId=t,secrets.replica.clientSecret=secret"
	azureWithIdentity = "--set=storage=azure,azure.accountName=acme,azure.container=layers,azure.credentials.type=workload_identity"
)

// credentials follows each variable that names a file to its Secret. The result has the content, or SECRET/KEY if the
// Secret is the user's own.
func (r release) credentials() map[string]string {
	pod, files := r.set().Spec.Template.Spec, map[string]string{}
	for _, source := range pod.Volumes[0].Projected.Sources {
		if source.Secret == nil {
			continue
		}
		for _, item := range source.Secret.Items {
			file := path.Join("/etc/pontoon", item.Path)
			files[file] = source.Secret.Name + "/" + item.Key
			for _, secret := range all[*core.Secret](r) {
				if secret.Name == source.Secret.Name {
					files[file] = string(secret.Data[item.Key])
				}
			}
		}
	}
	variables := map[string]string{}
	for _, variable := range pod.Containers[0].Env {
		if name, ok := strings.CutSuffix(variable.Name, "_FILE"); ok {
			variables[name] = files[variable.Value]
		}
	}
	return variables
}

func TestEachBucketGetsItsOwnCredentials(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]map[string]string{
		azureWithGCSReplica: {"REGISTRY_STORAGE_AZURE_ACCOUNTKEY": "a2V5", "REGISTRY_REPLICA_GCS_CREDENTIALS": "own/key.json"},
		gcsWithAzureReplica: {"REGISTRY_STORAGE_GCS_CREDENTIALS": "type: service_account", "REGISTRY_REPLICA_AZURE_CREDENTIALS_SECRET": "secret"},
		azureWithIdentity:   {},
		everything: {"REGISTRY_STORAGE_S3_ACCESSKEY": "007", "REGISTRY_STORAGE_S3_SECRETKEY": `$(a)'"b`,
			"REGISTRY_REPLICA_S3_ACCESSKEY": "008", "REGISTRY_REPLICA_S3_SECRETKEY": `$(c)'"d`},
	} {
		if got := render(t, values).credentials(); !maps.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", values, got, want)
		}
	}
}

func TestPodsThatUseTheStoreRequestTheAzureWorkloadIdentity(t *testing.T) {
	t.Parallel()
	const label = "azure.workload.identity/use"
	const byDefault = azureWithIdentity + ",azure.credentials.type=default_credentials"
	for values, want := range map[string]string{
		azureWithIdentity: "true", azureWithGCSReplica: "", byDefault: "", byDefault + `,serviceAccount.annotations.azure\.workload\.identity/client-id=c`: "true",
	} {
		r := render(t, values, "--set=replicaCount=0,offline.args={snapshot,restore,latest}")
		if node, offline := r.set().Spec.Template.Labels[label], all[*core.Pod](r)[0].Labels[label]; node != want || offline != want {
			t.Errorf("%s: got %q and %q, want %q", values, node, offline, want)
		}
	}
}

func TestInvalidCredentialsAreRejected(t *testing.T) {
	t.Parallel()
	const azure = "--set=storage=azure,azure.accountName=acme,azure.container=layers"
	for values, want := range map[string]string{
		azure: "set secrets.azure.accountKey",
		azure + ",azure.credentials.type=client_secret":                          "set secrets.azure.clientSecret",
		azure + ",azure.credentials.type=workloadIdentity":                       "workload_identity",
		azure + ",configData.storage.azure.credentials.type=managed_identity":    "<nil>",
		azure + ",extraEnvVars[0].name=REGISTRY_STORAGE_AZURE_ACCOUNTKEY":        "<nil>",
		"--set=replica.azure.accountName=acme,replica.azure.container=copy":      "set replica.azure.credentials.type",
		"--set=storage=gcs,gcs.bucket=layers,secrets.gcs.serviceAccountKey=e30=": "not Base64",
	} {
		if _, err := template(t, bucket, values); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", values, err, want)
		}
	}
}

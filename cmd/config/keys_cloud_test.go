package config

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	// accountKey is "not-a-real-key" in Base64.
	accountKey     = "bm90LWEtcmVhbC1rZXk="
	azureSection   = "azure: {accountname: acme, accountkey: " + accountKey + ", container: layers, rootdirectory: /prod/}"
	serviceAccount = `{"type":"service_account","private_key":"not-a-real-key\n","client_email":"a@b"}`
)

func withStorage(section string) string { return "version: 0.1\nstorage: {" + section + "}\n" }

func TestDistributionsCloudSettingsAreAcceptedAndRedacted(t *testing.T) {
	file := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(file, []byte("\ufeff"+serviceAccount+"\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	const azurePlace, gcsPlace = "azure https://acme.blob.core.windows.net/layers below prod", "gcs layers"
	for name, c := range map[string]struct {
		section, place string
		env            []string
	}{
		"azure key": {azureSection, azurePlace, nil},
		"azure principal": {"azure: {accountname: acme, container: layers, serviceurl: 'https://private.example/', max_retries: 5, retry_delay: 100ms, " +
			"credentials: {type: client_secret, clientid: c, tenantid: t, secret: not-a-real-key}}", "azure https://private.example/layers", nil},
		"azure variables": {"filesystem: {}", "azure https://acme.blob.core.chinacloudapi.cn/layers", []string{"REGISTRY_STORAGE=azure", "REGISTRY_STORAGE_AZURE_ACCOUNTNAME=acme",
			"REGISTRY_STORAGE_AZURE_CONTAINER=layers", "REGISTRY_STORAGE_AZURE_REALM=core.chinacloudapi.cn", "REGISTRY_STORAGE_AZURE_ACCOUNTKEY=" + accountKey}},
		"gcs map":      {"gcs: {bucket: layers, chunksize: 5242880, maxconcurrency: 50, credentials: " + serviceAccount + "}", gcsPlace, nil},
		"gcs variable": {"gcs: {bucket: layers}", gcsPlace, []string{"REGISTRY_STORAGE_GCS_CREDENTIALS=" + serviceAccount}},
		"gcs fields": {"gcs: {bucket: layers, credentials: {client_id: 108000000000000000001, token_uri: a}}", gcsPlace,
			[]string{"REGISTRY_STORAGE_GCS_CREDENTIALS_TYPE=service_account", "REGISTRY_STORAGE_GCS_CREDENTIALS_PRIVATE_KEY=not-a-real-key\n"}},
		"gcs regional": {"gcs: {bucket: layers, endpoint: 'https://storage.europe-west1.rep.googleapis.com', credentials: " + serviceAccount + "}", gcsPlace, nil},
		"gcs file":     {"gcs: {bucket: layers}", gcsPlace, []string{"REGISTRY_STORAGE_GCS_CREDENTIALS_FILE=" + file}},
	} {
		l := mustParse(t, withStorage(c.section), c.env...)
		if l.Storage.Place() != c.place || !l.Backup.Enabled || l.BackupLocation().Place() != c.place {
			t.Errorf("%s: layers are in %s, and backups in %s", name, l.Storage.Place(), l.BackupLocation().Place())
		}
		var key map[string]string
		if got := l.BackupLocation().GCS.Credentials; c.place == gcsPlace && (json.Unmarshal([]byte(got), &key) != nil || key["private_key"] != "not-a-real-key\n") {
			t.Errorf("%s: the credentials are %s", name, got)
		}
		printed, err := l.YAML()
		if text := string(printed); err != nil || strings.Contains(text, accountKey) || strings.Contains(text, "not-a-real-key") || !strings.Contains(text, redacted) {
			t.Errorf("%s: %v, printed:\n%s", name, err, printed)
		}
	}
}

func TestCloudSettingsWithoutEffectCauseANotice(t *testing.T) {
	l := mustParse(t, withStorage("gcs: {bucket: layers, keyfile: /etc/key.json, credentials: "+serviceAccount+"}"))
	if got := l.Storage.ForBucket().GCS; got.Credentials != "" || !strings.Contains(strings.Join(l.Notices, "\n"), "storage.gcs.credentials: ignored: keyfile") {
		t.Errorf("the driver gets %+v, and the notices are %q", got, l.Notices)
	}
	l = mustParse(t, withStorage(azureSection), "REGISTRY_STORAGE_AZURE_MAX_RETRIES=5")
	if !strings.Contains(strings.Join(l.Notices, "\n"), "storage.azure.max_retries: ignored: use maxattempts") {
		t.Errorf("the notices are %q", l.Notices)
	}
}

func TestCloudSettingsNameWhatIsWrong(t *testing.T) {
	for body, want := range map[string]string{
		withStorage("azure: {accountname: acme}"):                                                      "storage.azure.container: is missing",
		withStorage("azure: {container: layers, accountkey: " + accountKey + "}"):                      "storage.azure: accountname",
		withStorage("azure: {accountname: acme, container: layers, serviceurl: 'https://a?sig=hush'}"): "without a SAS token",
		withStorage("gcs: {}"): "storage.gcs.bucket: is missing",
		withStorage("gcs: {bucket: layers, credentials: hush}"):                                 "to name a file, use keyfile",
		withStorage("gcs: {bucket: layers}, " + azureSection):                                   "both azure",
		withStorage("swift: {password: hush}"):                                                  "openstack ec2 credentials create",
		withStorage("oss: {bucket: b}"):                                                         "aliyuncs.com",
		withStorage("rados: {poolname: p}"):                                                     "radosgw-admin",
		"version: 0.1\nstorage: swift\n":                                                        "Swift's S3 API",
		withStorage(azureSection) + "gc: {uploads: 7d}":                                         "gc.uploads: is 168h, but Azure discards",
		withStorage(azureSection) + "replica: {" + azureSection + "}":                           "overlaps the storage",
		withStorage(azureSection) + "backup: {azure: {container: other}, gcs: {bucket: other}}": "both azure and gcs",
		withStorage("s3: {regionendpoint: storage.googleapis.com, bucket: one}") + "replica: {gcs: {bucket: one, rootdirectory: copy}}": "overlaps the storage",
	} {
		if got := problems(t, body); !strings.Contains(got, want) || strings.Contains(got, "hush") {
			t.Errorf("%s: got %q, expected %q", body, got, want)
		}
	}
}

func TestABucketAtGoogleHasOnePlaceWithBothDrivers(t *testing.T) {
	want := mustParse(t, withStorage("gcs: {bucket: layers, rootdirectory: prod}")).Storage.Place()
	for _, endpoint := range []string{"storage.googleapis.com", "https://storage.googleapis.com", "https://Storage.GoogleAPIs.com:443/"} {
		c := mustParse(t, withStorage("s3: {regionendpoint: '"+endpoint+"', bucket: layers, rootdirectory: /prod/}")).Storage
		if recorded := "s3 " + endpoint + "/layers below prod"; c.Place() != want || NormalizePlace(recorded) != want {
			t.Errorf("%s: got %s and %s, expected %s", endpoint, c.Place(), NormalizePlace(recorded), want)
		}
	}
	if other := "s3 storage.googleapis.com.example/layers"; NormalizePlace(other) != other {
		t.Errorf("%s became %s", other, NormalizePlace(other))
	}
}

func TestBackupsInheritOnlyCredentialsThatApply(t *testing.T) {
	backups := func(storage, section string) StorageConfig {
		return mustParse(t, withStorage(storage)+"backup: {"+section+"}").BackupLocation()
	}
	if b := backups(azureSection, "azure: {container: backups}").Azure; b.AccountKey != accountKey || b.Container != "backups" || b.RootDirectory != "/prod/" {
		t.Errorf("another container: %+v", b)
	}
	if b := backups(azureSection, "azure: {accountname: other, credentials: {type: managed_identity}}").Azure; b.AccountKey != "" || b.Realm == "" {
		t.Errorf("another account: %+v", b)
	}
	if b := backups("gcs: {bucket: layers, credentials: "+serviceAccount+"}", "gcs: {keyfile: /etc/key.json}").GCS; b.Credentials != "" || b.Bucket != "layers" {
		t.Errorf("another key: %+v", b)
	}
	if b := backups("s3: {region: r, bucket: b}", "gcs: {bucket: backups}"); b.Place() != "gcs backups" || b.S3 != (S3Config{}) {
		t.Errorf("another driver: %+v", b)
	}
}

func TestCloudCredentialsAreReloadable(t *testing.T) {
	body := withStorage(azureSection) + "replica: {gcs: {bucket: copy, keyfile: /etc/key.json}}"
	s := NewReread(mustParse(t, body), "p.yml", testHost())
	changed := mustParse(t, strings.NewReplacer(accountKey, "bmV3", "layers", "other").Replace(body))
	if got := s.NeedRestart(changed); !slices.Contains(got, "storage.azure.container") || slices.ContainsFunc(got, func(key string) bool { return lastOf(key) == "accountkey" }) {
		t.Errorf("a restart is needed for %v", got)
	}
	if !slices.Contains(s.Files(), "/etc/key.json") {
		t.Errorf("the watched files are %v", s.Files())
	}
}

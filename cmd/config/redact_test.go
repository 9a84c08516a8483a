package config

import (
	"strings"
	"testing"
)

func TestMisplacedDistinguishesSecretsFromPaths(t *testing.T) {
	for path, want := range map[string]bool{
		"/not/there/secret": false, "secrets/cluster-secret": false, "RegistryProductionKey2026.pem": false, ".": false,
		t.TempDir() + "/NotThere0123456789NotThere": false,
		"minioadmin": true, "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY": true, "/JalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY": true,
		"ann:$2y$05$abcdefgh/ijklmnop.qrs": true,
	} {
		if got := Misplaced(path); got != want {
			t.Errorf("%s: %t", path, got)
		}
	}
}

func TestAMisspeltKeyIsNamedHoweverLongItIs(t *testing.T) {
	if got := problems(t, "version: 0.1\nstorage: {s3: {multipartCopyMaxConcurrency: 1}}"); !strings.Contains(got, "multipartCopyMaxConcurrency") {
		t.Error(got)
	}
}

func TestCredentialsAreStrippedFromEndpoint(t *testing.T) {
	for given, want := range map[string]string{
		"https://a:b/c@127.0.0.1:9000/x": "https://127.0.0.1:9000/x", "a:b@127.0.0.1:9000": "127.0.0.1:9000",
		"https://127.0.0.1:9000/a@b": "https://127.0.0.1:9000/a@b",
	} {
		c := mustParse(t, "version: 0.1\nstorage: {s3: {bucket: b, regionendpoint: '"+given+"'}}")
		if c.Storage.S3.RegionEndpoint != want || c.Backup.S3.RegionEndpoint != want || (len(c.Notices) > 0) != (given != want) {
			t.Errorf("%s became %s, with notices %q", given, c.Storage.S3.RegionEndpoint, c.Notices)
		}
	}
}

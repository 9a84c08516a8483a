package config

import (
	"log/slog"
	"maps"
	"reflect"
	"strings"
	"testing"
)

const regionsFile = `version: 0.1
storage: {s3: {region: eu-west-1, bucket: layers-eu}, delete: {enabled: false}}
stores: [{name: old}]
regions:
  - name: eu
  - {name: us, s3: {region: us-east-1, bucket: layers-us}}
  - {name: ap, filesystem: {rootdirectory: /srv/ap}}
`

func parseInRegion(t *testing.T, file, region string, env ...string) *Loaded {
	t.Helper()
	l, err := Parse("config.yml", []byte(file), Host{Name: "h", Env: append(env, "REGISTRY_CLUSTER_REGION="+region)})
	if err != nil {
		t.Fatalf("%v in\n%s", err, file)
	}
	return l
}

func TestANodeUsesTheStoreOfItsRegion(t *testing.T) {
	first := parseInRegion(t, regionsFile, "eu")
	for region, want := range map[string]string{"eu": "s3 eu-west-1/layers-eu", "us": "s3 us-east-1/layers-us", "ap": "filesystem /srv/ap"} {
		l := parseInRegion(t, regionsFile, region)
		if l.Storage.Place() != want || l.BackupLocation().Place() != want || !l.Backup.Enabled || l.Storage.Delete {
			t.Errorf("%s: layers are in %+v, and backups in %s", region, l.Storage, l.BackupLocation().Place())
		}
		if old := l.Stores[0]; old.Place() != first.Storage.Place() || old.Own != (region == "eu") {
			t.Errorf("%s: the imported store is %+v", region, old)
		}
		if !maps.Equal(l.Shared(), first.Shared()) {
			t.Errorf("%s: the shared settings differ: %v", region, l.Shared())
		}
	}
}

func TestAJoiningNodeGetsTheSameRegionsFromEveryRegion(t *testing.T) {
	want := parseInRegion(t, regionsFile, "eu").Regions
	for _, r := range want {
		bundle, err := parseInRegion(t, regionsFile, r.Name).Share(Host{}, "192.0.2.1:7946")
		if err != nil {
			t.Fatal(err)
		}
		settings, _, _ := strings.Cut(bundle.Settings, "\ncluster:")
		if got := parseInRegion(t, settings, "us").Regions; !reflect.DeepEqual(got, want) {
			t.Errorf("from %s: got %+v", r.Name, got)
		}
	}
}

func TestTheCredentialsOfARegionAreRedactedAndReloaded(t *testing.T) {
	withKey := func(key string) *Loaded {
		return parseInRegion(t, regionsFile, "us", "REGISTRY_REGIONS_1_S3_ACCESSKEY="+key, "REGISTRY_REGIONS_1_S3_SECRETKEY="+key)
	}
	s := Reread{First: withKey("hush")}
	if printed, err := s.First.YAML(); err != nil || strings.Contains(string(printed), "hush") || s.First.Storage.S3.SecretKey != "hush" {
		t.Errorf("got %v and\n%s", err, printed)
	}
	if names := s.NeedRestart(withKey("other")); len(names) > 0 {
		t.Errorf("new credentials need a restart: %v", names)
	}
}

func TestTheBuffersOfAllRegionsFitTheMemoryLimit(t *testing.T) {
	const limit = 256 << 20
	c, release, err := parseInRegion(t, regionsFile, "us").Fit(Given{memory: limit}, func(string) string { return "set" }, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	if total := c.Regions[0].Storage.S3.Memory + c.Regions[1].Storage.S3.Memory; total > limit/2 {
		t.Errorf("the buffers take %s", mebibytes(total))
	}
}

func TestInvalidRegionsAreRejected(t *testing.T) {
	for _, c := range []struct{ old, replacement, region, want string }{
		{"", "", "", "cluster.region: is missing"},
		{"", "", "EU", "set it to one of eu, us, ap"},
		{"name: us, ", "", "eu", "needs a name"},
		{"name: us", "name: ap", "eu", "region ap is listed twice"},
		{"us-east-1, bucket: layers-us", "eu-west-1, bucket: layers-eu, rootdirectory: us", "eu", "regions eu and us share a bucket"},
		{"s3: {region: us-east-1, bucket: layers-us}", "filesystem: {rootdirectory: /srv}", "eu", "regions us and ap share"},
		{", filesystem: {rootdirectory: /srv/ap}", "", "eu", "both refer to the storage section"},
		{"  - name: eu\n", "", "us", "does not name the region of the storage section"},
		{", bucket: layers-us", "", "eu", "regions.1.s3.bucket: is missing"},
		{"rootdirectory: /srv/ap", "", "eu", "regions.2.filesystem.rootdirectory: is missing"},
		{"name: ap", "name: ap, gcs: {bucket: b}", "eu", "both gcs and filesystem"},
		{"stores:", "replica: {filesystem: {rootdirectory: /srv/ap/copy}}\nstores:", "eu", "cannot be combined with a replica"},
		{"stores:", "backup: {directory: /srv/ap/backups}\nstores:", "eu", "overlaps the backup location"},
		{"stores:", "cluster: {join: [a, b]}\nstores:", "eu", "a local directory (/srv/ap)"},
		{"stores:", "standby: {enabled: true}\nstores:", "eu", "cannot be used on a standby"},
	} {
		file := strings.Replace(regionsFile, c.old, c.replacement, 1)
		_, err := Parse("config.yml", []byte(file), Host{Name: "h", Env: []string{"REGISTRY_CLUSTER_REGION=" + c.region}})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, expected %q", err, c.want)
		}
	}
}

func TestAListOfRegionNamesDoesNotBlameTheRegionOfTheNode(t *testing.T) {
	_, err := Parse("config.yml", []byte("version: 0.1\ncluster: {region: eu}\nregions: [eu, us]\n"), Host{Name: "h"})
	if err == nil || strings.Contains(err.Error(), "cluster.region") {
		t.Errorf("got %v", err)
	}
}

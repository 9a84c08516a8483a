package config

import (
	"strings"
	"testing"
)

func TestOverlappingLocations(t *testing.T) {
	bucket := func(name, root string) StorageConfig {
		return StorageConfig{Driver: "s3", S3: S3Config{Region: "eu-west-1", Bucket: name, RootDirectory: root}}
	}
	directory := func(path string) StorageConfig {
		return StorageConfig{Driver: "filesystem", Filesystem: FilesystemConfig{RootDirectory: path}}
	}
	for _, c := range []struct {
		a, b StorageConfig
		want bool
	}{
		{bucket("a", ""), bucket("a", "/"), true},
		{bucket("a", ""), bucket("a", "replica"), true},
		{bucket("a", "x"), bucket("a", "y"), false},
		{bucket("a", ""), bucket("ab", ""), false},
		{directory("/srv/a/"), directory("/srv/b/../a"), true},
		{directory("/srv/a"), directory("/srv/a/replica"), true},
		{directory("/srv/a"), directory("/srv/ab"), false},
	} {
		if c.a.overlaps(c.b) != c.want || c.b.overlaps(c.a) != c.want {
			t.Errorf("%s and %s: want overlap = %v", c.a.Place(), c.b.Place(), c.want)
		}
	}
}

const replicaConfig = "replica: {s3: {region: eu-west-1, bucket: second, accesskey: a, secretkey: b}}\n"

func TestReplicaHasItsShareOfTheBudget(t *testing.T) {
	without, with := mustParse(t, s3Config).Config, mustParse(t, s3Config+replicaConfig).Config
	if got := newBudget(Given{}, with).heap - newBudget(Given{}, without).heap; got != 32<<20 {
		t.Errorf("the replica adds %d bytes to the heap limit, want 32 MiB", got)
	}
	if b := newBudget(Given{memory: minMemoryS3, files: minFiles}, with); b.copies != 8<<20 || b.replicaCalls != minFiles/20 {
		t.Errorf("budget at the minimum limits = %+v", b)
	}
}

func TestReplicaMustNotHoldTheBackups(t *testing.T) {
	if got := problems(t, s3Config+replicaConfig+"backup: {s3: {bucket: second, region: eu-west-1}}\n"); !strings.Contains(got, "overlaps the backup location") {
		t.Errorf("problems = %q", got)
	}
}

func TestAReplicaAndAStandbyNeedALocation(t *testing.T) {
	for _, section := range []string{"replica:\n", "replica: {}\n", "replica: {keepfor: 48h}\n"} {
		if got := problems(t, s3Config+section); !strings.Contains(got, "names no bucket or directory") {
			t.Errorf("%q: problems = %q", section, got)
		}
	}
	if got := problems(t, "version: 0.1\nstandby: {enabled: true}\n"); !strings.Contains(got, "needs the replica") {
		t.Errorf("problems = %q", got)
	}
}

package config

import "testing"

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

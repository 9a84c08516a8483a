package cli

import (
	"runtime/debug"
	"testing"
)

func TestTheCommitIsReadFromTheBuildInformation(t *testing.T) {
	t.Parallel()
	const hash = "be82395c9bf51b3ec33fd3c81ce4c5cf493f1719"
	for _, build := range []struct{ name, version, revision, want string }{
		{"go build at a tag", "v1.2.3", hash, hash},
		{"go build without git", "(devel)", "", ""},
		{"go install before the first tag", "v0.0.0-20261227101500-be82395c9bf5", "", "be82395c9bf5"},
		{"go install after a tag", "v1.2.4-0.20261227101500-be82395c9bf5", "", "be82395c9bf5"},
		{"go install of a tag", "v1.2.3-202612271015", "", ""},
	} {
		info := &debug.BuildInfo{Main: debug.Module{Version: build.version}}
		if build.revision != "" {
			info.Settings = []debug.BuildSetting{{Key: "vcs", Value: "git"}, {Key: "vcs.revision", Value: build.revision}}
		}
		if got := recordedCommit(info); got != build.want {
			t.Errorf("%s: got %q, want %q", build.name, got, build.want)
		}
	}
}

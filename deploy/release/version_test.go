package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestAVersionThatIsNoNameOfAFileOrTagIsRefused(t *testing.T) {
	for _, given := range []string{"latest", "1.2", "v1.2.3+4", "1.2.3-", "1.2.3-a/../b", "1.2.3 -X a=b", "1.2.3\nDepends: x", "1.2.3-" + strings.Repeat("a", maxVersion)} {
		if got, err := versionOf(t.Context(), given, time.Time{}); err == nil {
			t.Errorf("%q is taken for %q", given, got)
		}
	}
}

func TestASourceArchiveDoesNotTakeTheVersionOfAnEnclosingRepository(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	const script = "git init; git -c user.name=test -c user.email=test@example.com commit --allow-empty -m first; mkdir source"
	if _, err := output(t.Context(), nil, "sh", "-ec", script); err != nil {
		t.Fatal(err)
	}
	t.Chdir("source")
	if version, err := versionOf(t.Context(), "", time.Time{}); err == nil {
		t.Errorf("got the version %q, want an error", version)
	}
}

// TestDpkgTakesEachLaterCommitForAnUpgrade follows a history through its first release.
func TestDpkgTakesEachLaterCommitForAnUpgrade(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", "/dev/null")
	do := func(args ...string) {
		t.Helper()
		if _, err := git(t.Context(), append([]string{"-c", "user.name=test", "-c", "user.email=test@example.com"}, args...)...); err != nil {
			t.Fatal(err)
		}
	}
	do("init")
	before := "0~"
	for i, commit := range []struct{ tag, want string }{
		{"", `0.0.0-19700101000000-\w{12}`}, {"other", `0.0.0-19700101000001-\w{12}`},
		{"v1.0.0-rc.1", `1.0.0-rc.1`}, {"", `1.0.0-rc.1-1-g\w{12}`}, {"v1.0.0-rc.2", `1.0.0-rc.2`},
		{"v1.0.0", `1.0.0`}, {"", `1.0.0-1-g\w{12}`}, {"v1.0.1", `1.0.1`},
	} {
		do("commit", "--allow-empty", "-m", "next")
		if commit.tag != "" {
			do("tag", commit.tag)
		}
		version, err := versionOf(t.Context(), "", time.Unix(int64(i), 0).UTC())
		if err != nil || !regexp.MustCompile("^"+commit.want+"$").MatchString(version) {
			t.Fatalf("the version is %q, %v, want %s", version, err, commit.want)
		}
		now := debianVersion(version)
		if _, err := output(t.Context(), nil, "dpkg", "--compare-versions", before, "lt", now); err != nil {
			t.Errorf("%s does not come before %s: %v", before, now, err)
		}
		before = now
	}
}

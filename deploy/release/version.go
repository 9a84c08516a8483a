package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var (
	// versionForm matches versions that are valid in file names and image tags.
	versionForm = regexp.MustCompile(`^[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z]+([.-][0-9A-Za-z]+)*)?$`)
	// afterTag matches the suffix that git describe adds to a tag.
	afterTag = regexp.MustCompile(`-([0-9]+-g[0-9a-f]+(-dirty)?|dirty)$`)
)

// maxVersion is the maximum length of an image tag.
const maxVersion = 128

// sourceDate returns SOURCE_DATE_EPOCH (https://reproducible-builds.org/specs/source-date-epoch/), or else the commit
// time.
func sourceDate(ctx context.Context) (_ time.Time, err error) {
	given := os.Getenv("SOURCE_DATE_EPOCH")
	if given == "" {
		if given, err = git(ctx, "log", "-1", "--no-show-signature", "--format=%ct"); err != nil {
			return time.Time{}, err
		}
	}
	seconds, err := strconv.ParseUint(given, 10, 32)
	if err != nil {
		return time.Time{}, fmt.Errorf("SOURCE_DATE_EPOCH is %q, expected seconds since 1970", given)
	}
	return time.Unix(int64(seconds), 0).UTC(), nil
}

// sourceCommit returns the current commit, or "" if the source is not a clone.
func sourceCommit(ctx context.Context) (string, error) {
	if _, err := os.Stat(".git"); errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	return git(ctx, "rev-parse", "HEAD")
}

// versionOf validates the given version or, if it is empty, derives one from git. Before the first tag, the date orders
// versions.
func versionOf(ctx context.Context, given string, date time.Time) (_ string, err error) {
	if given == "" { // git's default abbreviation length depends on the clone
		if given, err = git(ctx, "describe", "--tags", "--match=v[0-9]*", "--always", "--dirty", "--abbrev=12"); err != nil {
			return "", err
		}
		if !strings.HasPrefix(given, "v") {
			given = "0.0.0-" + date.Format("20060102150405") + "-" + given
		}
	}
	version := strings.TrimPrefix(given, "v")
	if !versionForm.MatchString(version) || len(version) > maxVersion {
		return "", fmt.Errorf("the version is %q, expected one such as v1.2.3 or v1.2.3-rc.1", given)
	}
	return version, nil
}

// debianVersion converts a version so that dpkg sorts a release candidate before its release, and later commits after it.
func debianVersion(version string) string {
	tag, after, later := strings.Cut(afterTag.ReplaceAllString(version, "+$1"), "+")
	tag = strings.Replace(tag, "-", "~", 1)
	if later {
		tag += "+" + after
	}
	return strings.ReplaceAll(tag, "-", ".")
}

// git runs git on the repository in the working directory. It ignores a repository in a parent directory.
func git(ctx context.Context, args ...string) (string, error) {
	out, err := output(ctx, nil, "git", append([]string{"--git-dir=.git", "-c", "safe.directory=*"}, args...)...)
	if err != nil {
		return "", fmt.Errorf("%w; outside a clone, set VERSION and SOURCE_DATE_EPOCH", err)
	}
	return out, nil
}

package main

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var (
	// versionForm fits into the name of a file and the tag of an image.
	versionForm = regexp.MustCompile(`^[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z]+([.-][0-9A-Za-z]+)*)?$`)
	// afterTag is what git describe adds to a tag.
	afterTag = regexp.MustCompile(`-([0-9]+-g[0-9a-f]+(-dirty)?|dirty)$`)
)

// maxVersion is the length of the longest tag of an image.
const maxVersion = 128

// sourceDate is the time of the commit, or the one of https://reproducible-builds.org/specs/source-date-epoch/.
func sourceDate(ctx context.Context) (_ time.Time, err error) {
	said := os.Getenv("SOURCE_DATE_EPOCH")
	if said == "" {
		if said, err = git(ctx, "log", "-1", "--no-show-signature", "--format=%ct"); err != nil {
			return time.Time{}, err
		}
	}
	seconds, err := strconv.ParseUint(said, 10, 32)
	if err != nil {
		return time.Time{}, fmt.Errorf("SOURCE_DATE_EPOCH is %q, expected seconds since 1970", said)
	}
	return time.Unix(int64(seconds), 0).UTC(), nil
}

// versionOf is the version that was said, else the commit's. Before the first tag the date orders commits.
func versionOf(ctx context.Context, said string, date time.Time) (_ string, err error) {
	if said == "" { // by default git abbreviates to a length that depends on the clone
		if said, err = git(ctx, "describe", "--tags", "--match=v[0-9]*", "--always", "--dirty", "--abbrev=12"); err != nil {
			return "", err
		}
		if !strings.HasPrefix(said, "v") {
			said = "0.0.0-" + date.Format("20060102150405") + "-" + said
		}
	}
	version := strings.TrimPrefix(said, "v")
	if !versionForm.MatchString(version) || len(version) > maxVersion {
		return "", fmt.Errorf("the version is %q, expected one such as v1.2.3 or v1.2.3-rc.1", said)
	}
	return version, nil
}

// debianVersion spells a version so that dpkg puts a candidate before its release, and later commits after it.
func debianVersion(version string) string {
	tag, after, later := strings.Cut(afterTag.ReplaceAllString(version, "+$1"), "+")
	tag = strings.Replace(tag, "-", "~", 1)
	if later {
		tag += "+" + after
	}
	return strings.ReplaceAll(tag, "-", ".")
}

func git(ctx context.Context, args ...string) (string, error) {
	out, err := output(ctx, nil, "git", append([]string{"-c", "safe.directory=*"}, args...)...)
	if err != nil {
		return "", fmt.Errorf("%w; outside a clone, set VERSION and SOURCE_DATE_EPOCH", err)
	}
	return out, nil
}

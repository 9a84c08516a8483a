package meta

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// ViolationPrefix starts the error for an image that violates a policy. The pull-through caches of other clusters match this text, so it
// must not change.
const ViolationPrefix = "policy violation: "

// These lengths are in bytes.
const (
	// maxDenial keeps a denial within 300 characters after the API has added --registry with a host of up to 32.
	maxDenial = 256
	// minWhy is the room that advice must leave for the reason of a violation. It is enough for one CVE.
	minWhy = 28
	// maxShownName limits the name of a policy in a shortened denial.
	maxShownName = 40
	// maxPendingReason limits the explanation of a KIND_PENDING error.
	maxPendingReason = 160
)

// ellipsis ends a shortened reason.
const ellipsis = "…"

// longDigest matches a digest, and captures its abbreviation.
var longDigest = regexp.MustCompile(`(sha\d+:[0-9a-f]{12})[0-9a-f]+`)

// formatDenial returns a message of at most maxDenial bytes. A command is never shortened, so it uses the first advice that leaves room
// for a policy and its reason. The last advice must be short enough for any policy.
func formatDenial(prefix string, violated []Ruling, advice []string) string {
	needed := len(summarizePolicies(violated))
	if violated[0].Standing == Unmet {
		needed += minWhy
	}
	var suffix string
	var room int
	for _, text := range advice {
		suffix = ". " + text
		room = maxDenial - len(prefix) - len(suffix)
		if room >= needed {
			break
		}
	}
	reason := formatRulings(violated, room)
	if strings.HasSuffix(reason, ellipsis) {
		suffix = strings.TrimPrefix(suffix, ".")
	}
	return prefix + reason + suffix
}

// formatRulings explains rulings in at most limit bytes. If they do not all fit, it explains the first and counts the others.
func formatRulings(violated []Ruling, limit int) string {
	var all []string
	for _, r := range violated {
		all = append(all, r.String())
	}
	if text := strings.Join(all, "; "); len(text) <= limit {
		return text
	}
	policies := summarizePolicies(violated)
	if limit-len(policies) < minWhy {
		return policies
	}
	policies += ": "
	why := longDigest.ReplaceAllString(cmp.Or(violated[0].brief, violated[0].Why), "$1")
	return policies + shortenReason(why, limit-len(policies))
}

// summarizePolicies names the first policy and counts the others.
func summarizePolicies(violated []Ruling) string {
	text := violated[0].kind() + " " + units.Shorten(violated[0].Rule, maxShownName)
	if len(violated) > 1 {
		text += fmt.Sprintf(" (and %d more)", len(violated)-1)
	}
	return text
}

// shortenReason limits a reason to limit bytes. It cuts after a clause or a word, because a part of an ID or a version would look like
// another one.
func shortenReason(why string, limit int) string {
	if len(why) <= limit {
		return why
	}
	why = units.Truncate(why, limit-len(ellipsis))
	for _, separator := range []string{"; ", ", ", ": "} {
		if i := strings.LastIndex(why, separator); i > len(why)/2 {
			return why[:i] + ellipsis
		}
	}
	if i := strings.LastIndexByte(why, ' '); i > 0 {
		why = why[:i]
	}
	return why + ellipsis
}

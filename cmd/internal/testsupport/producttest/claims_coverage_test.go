package producttest

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
)

// fixedClaimSeeds cover claimCases.
const fixedClaimSeeds = "80003,80018,80021,80033,80042,80072,100016,100022,110000"

// claimInputs lists the inputs that are not a kind of operation. Each counts only if it has reached a check.
var claimInputs = []string{
	"pull rule", "push rule", "replicated cosign tag", "pruned object", "applied description", "skipped object",
	"partial outage", "total outage", "changed pull of an untagged image", "changed pull of a pinned image",
	"suppressed vulnerability",
}

// claimChecks lists the kinds of operation after which each invariant must have been checked.
var claimChecks = map[model.Invariant][]string{
	changesAreAnnounced:   {"rename", "set-signature-rule", "set-vulnerability-rule", "apply-files"},
	applyIsNotBlocked:     {"apply-files"},
	erasedIsGone:          {"erase", "purge", "import-deleted"},
	undoRestores:          {"delete", "retain", "collect"},
	verifiedIsComplete:    {"verify-replication"},
	copyingLosesNothing:   {"replicate", "promote", "cosign"},
	pushedCanBeSigned:     {"publish"},
	cacheFollowsDenial:    {"pull-cache"},
	cacheSurvivesOutage:   {"outage"},
	renameKeepsQuota:      {"rename"},
	renameKeepsReplicated: {"rename"},
	rulesStayInProject:    {"publish"},
	aliasEndsWithProject:  {"delete-project"},
	denialsAreListed:      {"list-violations"},
	denialsRemain:         {"delete-and-restore", "change-scanners", "attach-vex", "evict"},
	scannersKeepPull:      {"change-scanners"},
	pulledTagsAreKept:     {"build"},
	imagesAreNoReferrer:   {"add-self-tags"},
	namesakeGetsNothing:   {"reuse-name", "change-issuer"},
	leaverSendsNothing:    {"abandon-webhook"},
	clientsAgree:          {"compare-clients"},
	denialsAreWarnedOf:    {"roll-back", "delete-signature"},
	lastCopyIsKept:        {"delete-upstream"},
	previewsAgree:         {"compare-previews"},
	limitsAreNamed:        {"protect-library", "review-logins"},
	exclusionHolds:        {"copy-excluded"},
	receiverIsCurrent:     {"resend-outdated"},
	issueFollowsUse:       {"fix-vulnerability"},
}

// claimKey separates the counters of claims from those of the model's kinds.
func claimKey(name string) string { return "claims: " + name }

func checkName(invariant model.Invariant, kind string) string {
	return fmt.Sprintf("%s (%s)", invariant, kind)
}

func (r *claimRun) cover(name string) { r.result.Accepted[claimKey(name)]++ }

// claimCases returns the operations, inputs and checks that the seeds must exercise.
func claimCases() []string {
	cases := slices.Concat(slices.Sorted(maps.Keys(claimExecutors)), claimInputs)
	for _, invariant := range slices.Sorted(maps.Keys(claimChecks)) {
		for _, kind := range claimChecks[invariant] {
			cases = append(cases, checkName(invariant, kind))
		}
	}
	return cases
}

// claimGaps describes the cases that no run exercised.
func claimGaps(accepted map[string]int) (gaps []string) {
	for _, name := range claimCases() {
		if accepted[claimKey(name)] == 0 {
			gaps = append(gaps, fmt.Sprintf("%q was never exercised: check that the product still makes the claim, or edit fixedClaimSeeds", name))
		}
	}
	return gaps
}

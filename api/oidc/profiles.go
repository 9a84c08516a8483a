package oidc

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// profile describes a well-known kind of issuer.
type profile struct {
	// issuer is the default URL. hosts lists the host patterns that identify such an issuer.
	issuer string
	hosts  []string
	// requirements must all be met by a trust mapping. expected describes them, and where to find the values.
	requirements []claimRequirement
	expected     string
}

// claimRequirement is met if, for any one of its claims, the mapping has patterns and all of them match the regular
// expression.
type claimRequirement map[string]*regexp.Regexp

var (
	numeric    = regexp.MustCompile(`^[0-9]+$`)
	literal    = regexp.MustCompile(`^[^*]+$`)
	namespaced = regexp.MustCompile(`^system:serviceaccount:[^*:]+:`)
)

func profiles() map[string]profile {
	const asNumber = ", as a number, since a name can pass to a stranger: "
	return map[string]profile{
		"github": {
			"https://token.actions.githubusercontent.com", []string{"token.actions.githubusercontent.com", "token.actions.*.ghe.com"},
			[]claimRequirement{{"repository_id": numeric, "repository_owner_id": numeric}},
			"repository_id or repository_owner_id" + asNumber + "`gh api repos/OWNER/NAME --jq .id,.owner.id` prints both",
		},
		"gitlab": { // job_project_id is not accepted: it is where a job runs, and the job may be a fork's
			"https://gitlab.com", []string{"gitlab.com"},
			[]claimRequirement{{"project_id": numeric, "namespace_id": numeric}},
			"project_id or namespace_id" + asNumber + "a job has them as $CI_PROJECT_ID and $CI_PROJECT_NAMESPACE_ID",
		},
		"kubernetes": {
			"https://kubernetes.default.svc.cluster.local",
			[]string{
				"kubernetes.default.svc", "kubernetes.default.svc.*", "oidc.eks.*.amazonaws.com",
				"container.googleapis.com", "*.oic.prod-aks.azure.com",
			},
			[]claimRequirement{{"sub": namespaced, "kubernetes.io/namespace": literal}},
			"a namespace without *, as kubernetes.io/namespace or in sub (system:serviceaccount:NAMESPACE:NAME): " +
				"`kubectl get serviceaccounts -A` lists them",
		},
		"circleci": {
			"", []string{"oidc.circleci.com"},
			[]claimRequirement{{"oidc.circleci.com/project-id": literal}, {"oidc.circleci.com/vcs-origin": literal}},
			"oidc.circleci.com/project-id (see Project Settings, Overview) and, to keep forks out, " +
				"oidc.circleci.com/vcs-origin (github.com/OWNER/NAME), both without *",
		},
		"buildkite": {
			"https://agent.buildkite.com", []string{"agent.buildkite.com"},
			[]claimRequirement{{"organization_id": literal}, {"pipeline_id": literal, "pipeline_slug": literal}},
			"organization_id, and pipeline_id or pipeline_slug, without *: " +
				"a job has them as $BUILDKITE_ORGANIZATION_ID and $BUILDKITE_PIPELINE_ID, " +
				"and asks for its token with --claim organization_id,pipeline_id",
		},
		"google": {
			"https://accounts.google.com", []string{"accounts.google.com"},
			[]claimRequirement{{"sub": numeric}},
			"sub" + asNumber + "`gcloud iam service-accounts describe EMAIL` prints it as uniqueId",
		},
	}
}

// Profiles returns the sorted values of Entry.Profile.
func Profiles() []string { return slices.Sorted(maps.Keys(profiles())) }

// detectProfile returns the profile of a well-known issuer, so that omitting the profile does not bypass its
// requirements.
func detectProfile(issuer string) string {
	if u, err := url.Parse(issuer); err == nil && u.Host != "" {
		issuer = u.Hostname()
	}
	for name, p := range profiles() {
		if policy.MatchesTag(p.hosts, strings.ToLower(issuer)) {
			return name
		}
	}
	return ""
}

func (p profile) check(claims map[string][]string) error {
	if slices.ContainsFunc(p.requirements, func(requirement claimRequirement) bool { return !requirement.isMetBy(claims) }) {
		return fmt.Errorf("expected %s", p.expected)
	}
	common := []string{"iss", "aud", "exp", "nbf", "iat", "jti", "typ", "ver", "email_verified"}
	for name, patterns := range claims {
		if !slices.Contains(common, name) && allMatch(patterns, isSpecific) {
			return nil
		}
	}
	return errors.New("expected a claim that tells workloads apart, such as sub, with more than * as its value: " +
		"a denied login names the sub of its token")
}

func (r claimRequirement) isMetBy(claims map[string][]string) bool {
	for name, pattern := range r {
		if allMatch(claims[name], pattern.MatchString) {
			return true
		}
	}
	return false
}

// isSpecific reports whether a pattern contains a letter or digit, unlike * and *@*.
func isSpecific(pattern string) bool {
	return strings.ContainsFunc(pattern, func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) })
}

// allMatch reports whether patterns is not empty and ok is true for each.
func allMatch(patterns []string, ok func(string) bool) bool {
	return len(patterns) > 0 && !slices.ContainsFunc(patterns, func(p string) bool { return !ok(p) })
}

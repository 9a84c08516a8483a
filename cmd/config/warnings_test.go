package config

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestEveryDurationSettingAcceptsDaysAndWeeks(t *testing.T) {
	for _, key := range keysOf(&Config{}, testHost()) {
		v, ok := key.into.(duration)
		if !ok {
			continue
		}
		for text, want := range map[string]time.Duration{"1d": day, "1w": 7 * day} {
			if err := v.set(scalar(text)); want <= v.max && (err != nil || *v.at != want) {
				t.Errorf("%s: %s: got %v, %v", key.path, text, *v.at, err)
			}
		}
	}
	mustParse(t, "version: 0.1\ntrash: {keep: 2w, patterns: ['ci/**=1w']}\ngc: {schedule: '@every 1d'}\nbackup: {schedule: '@every 1w'}\n")
}

func TestMinutesInRetentionSettingsCauseAWarning(t *testing.T) {
	settings := []string{"REGISTRY_TRASH_PATTERNS=a/**=1d,team/**=6m", "REGISTRY_TRASH_PATTERNS_0=team/**=6m", "REGISTRY_TRASH_KEEP=6M"}
	for _, path := range []string{
		"trash.keep", "backup.keepfor", "proxy.ttl", "proxy.maxstale", "proxy.minage", "scan.inuse", "scrub.interval", "cluster.dead.remove",
		"gc.grace", "gc.delay", "gc.uploads", "gc.orphans", "standby.maxage",
	} {
		settings = append(settings, envName(path)[1:]+"=1440m")
	}
	for _, setting := range settings {
		c := mustParse(t, "", setting)
		name, _, _ := strings.Cut(strings.Replace(setting, "_0", "", 1), "=")
		if len(c.Warnings) != 1 || !strings.Contains(c.Warnings[0], "months") || !strings.Contains(c.Warnings[0], name) || !slices.Contains(c.Notices, c.Warnings[0]) {
			t.Errorf("%s: got the warnings %q and the notices %q", setting, c.Warnings, c.Notices)
		}
	}
	if got := problems(t, "version: 0.1\nscan: {inuse: 6m}\ngc: {delay: 6m}\n"); strings.Count(got, "months") != 2 {
		t.Errorf("values that are too short: got %s", got)
	}
	c := mustParse(t, "version: 0.1\ntrash: {keep: 6m}\nbackup: {keepfor: 360s}\nhttp: {draintimeout: 6m}\n", "REGISTRY_TRASH_KEEP=180d")
	if len(c.Notices) > 0 {
		t.Errorf("an overridden value, seconds and a timeout: got %q", c.Notices)
	}
}

func TestTheBandwidthOfAStoreIsARate(t *testing.T) {
	for text, want := range map[string]struct {
		bytes    int64
		warnings int
	}{"100Mb/s": {12_500_000, 0}, "32MiB": {32 << 20, 0}, "100Mb": {100_000_000, 1}} {
		c := mustParse(t, "version: 0.1\nstores:\n- name: old\n  filesystem: {rootdirectory: /old}\n  bandwidth: "+text+"\n")
		if got := c.Stores[0].Bandwidth; got != want.bytes || len(c.Warnings) != want.warnings {
			t.Errorf("%s: got %d and %q, want %+v", text, got, c.Warnings, want)
		}
	}
}

func TestMinutesCauseAWarningInSectionsButNotInNames(t *testing.T) {
	c := mustParse(t, `version: 0.1
cluster: {name: 6m}
replica: {keepfor: 6m, filesystem: {rootdirectory: /replica}}
scan: {trustvex: [6m], scanners: [{name: 6m, trivy: trivy, timeout: 6m, databaseage: 60m}]}
`)
	got := strings.Join(c.Warnings, "\n")
	if strings.Count(got, "months") != 2 || !strings.Contains(got, "replica.keepfor") || !strings.Contains(got, "databaseage") {
		t.Errorf("got %s", got)
	}
}

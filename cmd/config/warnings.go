package config

import (
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// retentionKeys are the durations that decide how long data is kept. In them, 6m may be meant as six months.
var retentionKeys = []string{
	"trash.keep", "backup.keepfor", "proxy.ttl", "proxy.maxstale", "scan.inuse", "cluster.dead.remove",
	"gc.grace", "gc.delay", "gc.uploads", "gc.orphans",
}

// unitWarnings returns a warning for each value of the key whose unit may not be the intended one.
func (key *key) unitWarnings() (warnings []string) {
	if _, ok := key.into.(rate); ok {
		_, warning, _ := units.ParseRate(key.written)
		warnings = append(warnings, warning)
	}
	if slices.Contains(retentionKeys, key.path) {
		// trash.keep is case-insensitive, so it reads 6M as six minutes too.
		warnings = append(warnings, units.MinutesWarning(strings.ToLower(key.written)))
	}
	if patterns, ok := key.into.(list); ok && key.path == "trash.patterns" {
		for _, pattern := range *patterns.at {
			_, keep, _ := strings.Cut(pattern, "=")
			warnings = append(warnings, units.MinutesWarning(keep))
		}
	}
	return slices.DeleteFunc(warnings, func(warning string) bool { return warning == "" })
}

// warnOfUnits records the unit warnings of keys. If a value was rejected, the warning is added to that error instead.
func (p *parser) warnOfUnits(keys []key) {
	for _, key := range keys {
		rejected := slices.IndexFunc(p.problems, func(p Problem) bool { return p.Key == key.path })
		for _, warning := range key.unitWarnings() {
			if rejected >= 0 {
				p.problems[rejected].Text += "; " + warning
				continue
			}
			p.notice(p.source[key.path], key.path, "%s", warning)
			p.warnings = append(p.warnings, p.notices[len(p.notices)-1])
		}
	}
}

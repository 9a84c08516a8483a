package config

import (
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// ambiguousUnits is implemented by the types of settings in which a unit can be misread.
type ambiguousUnits interface {
	// unitWarnings returns the warnings for a value as it was written. Empty ones are ignored.
	unitWarnings(written string) []string
}

// unitWarnings warns about 6m if the setting can be a month or longer.
func (v duration) unitWarnings(written string) []string {
	if v.max < 30*day {
		return nil
	}
	return []string{units.MinutesWarning(strings.ToLower(written))}
}

func (rate) unitWarnings(written string) []string {
	_, warning, _ := units.ParseRate(written)
	return []string{warning}
}

// unitWarnings warns about 6m if the text is a duration, which shows in the values that it accepts.
func (v text) unitWarnings(written string) []string {
	return []string{minutesWarning(strings.ToLower(written), v.check)}
}

func (l list) unitWarnings(string) (warnings []string) {
	for _, entry := range *l.at {
		warnings = append(warnings, minutesWarning(entry, l.check))
	}
	return warnings
}

// minutesWarning returns the warning about months for a text of the form [PATTERN=]DURATION. The text has that form if check
// accepts a month as its last part, but rejects a number with an unknown unit.
func minutesWarning(s string, check func(string) string) string {
	start := strings.LastIndex(s, "=") + 1
	warning := units.MinutesWarning(s[start:])
	if warning == "" || check == nil || check(s[:start]+"30d") != "" || check(s[:start]+"30x") == "" {
		return ""
	}
	return warning
}

// unitWarnings returns a warning for each value of the key whose unit may not be the intended one.
func (key *key) unitWarnings() []string {
	value, ok := key.into.(ambiguousUnits)
	if !ok {
		return nil
	}
	return slices.DeleteFunc(value.unitWarnings(key.written), func(warning string) bool { return warning == "" })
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
			p.warn(key.path, warning)
		}
	}
}

func (p *parser) warn(path, warning string) {
	p.notice(p.source[path], path, "%s", warning)
	p.warnings = append(p.warnings, p.notices[len(p.notices)-1])
}

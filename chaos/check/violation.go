package check

import "fmt"

// Violation describes a violated rule and the evidence for it.
type Violation struct {
	Rule string // an invariant's label, or "linearizable" and a model's name
	// Where identifies the affected repository, node or index.
	Where    string
	Text     string
	Evidence []string
}

func (v Violation) String() string { return v.Rule + " " + v.Where + ": " + v.Text }

// maxViolations limits the violations kept for one rule. The first few are enough for diagnosis.
const maxViolations = 100

// Finding is the result of checking one rule.
type Finding struct {
	Rule, Text string
	// Judged is the number of items checked. If it is zero, the finding proves nothing.
	Judged     int
	Violations []Violation
	// Broken is the total number of violations, including those not kept in Violations.
	Broken int
}

// violatef records a violation with a formatted message.
func (f *Finding) violatef(where, format string, args ...any) {
	f.addViolation(Violation{Rule: f.Rule, Where: where, Text: fmt.Sprintf(format, args...)})
}

// violateWith records a violation with operations as evidence.
func (f *Finding) violateWith(where, text string, ops ...*Operation) {
	v := Violation{Rule: f.Rule, Where: where, Text: text}
	for _, o := range ops {
		v.Evidence = append(v.Evidence, o.String())
	}
	f.addViolation(v)
}

func (f *Finding) addViolation(v Violation) {
	f.Broken++
	if len(f.Violations) < maxViolations {
		f.Violations = append(f.Violations, v)
	}
}

// JoinFindings merges more into all, rule by rule, and returns the result.
func JoinFindings(all, more []Finding) []Finding {
	for _, m := range more {
		known := false
		for i := range all {
			if all[i].Rule == m.Rule {
				all[i].join(m)
				known = true
			}
		}
		if !known {
			all = append(all, m)
		}
	}
	return all
}

func (f *Finding) join(m Finding) {
	f.Judged += m.Judged
	f.Broken += m.Broken
	room := maxViolations - len(f.Violations)
	f.Violations = append(f.Violations, m.Violations[:min(room, len(m.Violations))]...)
}

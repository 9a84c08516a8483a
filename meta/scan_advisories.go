package meta

import (
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The score and description of a vulnerability are stored once for each scanner, because thousands of images share them.

const rangeAdvisory byte = 0xcc // name scanner, name id -> Advisory

// advisoryFeature declares the command and the key range of vulnerabilities' scores and descriptions.
var advisoryFeature = feature{
	commands: []commandSpec{command(version11, nodesOnly, withChange(reports.putAdvisories))},
	ranges:   []keyRange{{rangeAdvisory, "advisory", restoreKeep}},
}

// maxAdvisoryText limits a description, in bytes.
const maxAdvisoryText = 1000

func advisoryKey(scanner, id string) []byte {
	return addName(nameKey(nil, rangeAdvisory, scanner), stripTitle(id))
}

func (t reports) putAdvisories(c *metav1.PutAdvisories) (*metav1.Result, error) {
	if err := checkName(metav1.Noun_NOUN_SCANNER, "name of the scanner", c.GetScanner()); err != nil {
		return nil, err
	}
	if err := checkLength("advisories", len(c.GetAdvisories())); err != nil {
		return nil, err
	}
	for _, a := range c.GetAdvisories() {
		if a.GetId() == "" || hasNUL(a.GetId()) || proto.Size(a) > maxFindingBytes {
			return nil, invalid(metav1.Noun_NOUN_SCANNER,
				"advisory %.80q: expected an id, no NUL and at most %d bytes", a.GetId(), maxFindingBytes)
		}
		t.tx.put(advisoryKey(c.GetScanner(), a.GetId()), a)
	}
	return nil, nil
}

// Advisory returns the score and description that a scanner last sent for a vulnerability. They are zero if it sent none.
func (v *View) Advisory(scanner, id string) (*metav1.Advisory, error) {
	row := &metav1.Advisory{}
	v.read(advisoryKey(scanner, id), row)
	return row, v.err
}

// PlanAdvisories returns the commands that store the new and changed advisories among the first MaxFindings. Texts are sanitized
// and truncated. It returns none if the cluster's version does not support them.
func (v *View) PlanAdvisories(scanner string, found []*metav1.Advisory) (steps []*metav1.PutAdvisories, err error) {
	if v.system.GetVersion() < version11 {
		return nil, v.err
	}
	var changed []*metav1.Advisory
	seen := map[string]bool{}
	for _, a := range found {
		id := stripTitle(Line(a.GetId(), 128))
		isEmpty := a.GetCvssTenths() == 0 && a.GetDescription() == ""
		if id == "" || isEmpty || seen[id] || len(seen) == MaxFindings {
			continue
		}
		seen[id] = true
		a = &metav1.Advisory{Id: id, CvssTenths: a.GetCvssTenths(), Description: Line(a.GetDescription(), maxAdvisoryText)}
		if v.system.GetVersion() >= version12 {
			a.UsedPeriod = advisoryPeriod(v.now())
		}
		stored, _ := v.Advisory(scanner, id) // the error is kept in v.err
		if !proto.Equal(a, stored) {
			changed = append(changed, a)
		}
	}
	for batch := range slices.Chunk(changed, reportStep) {
		steps = append(steps, &metav1.PutAdvisories{Scanner: scanner, Advisories: batch})
	}
	return steps, v.err
}

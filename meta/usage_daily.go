package meta

import (
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const rangeDay byte = 0x94 // u64 day mod DaysKept, name project or ** -> Day

// dayFeature declares the commands and key ranges of daily usage statistics.
var dayFeature = feature{
	commands: []commandSpec{command(version9, nodesOnly, withChange(days.measure))},
	ranges: []keyRange{
		{rangeDay, "day", restoreKeep}, // the days between the snapshot and the restore have no statistics
	},
}

// DaysKept is the number of days for which project statistics are kept. The rows form a ring with that many slots, and
// each day overwrites the day DaysKept before it. A project therefore never has more rows, and a leader whose wall clock
// is years off destroys only one day. The value is part of the stored format.
const DaysKept = 180

// AllProjects is the project name under which the total of all projects is stored.
const AllProjects = policy.Everything

// DayOf returns the number of the UTC day that contains a wall time in Unix nanoseconds.
func DayOf(wall int64) int64 { return wall / day }

func dayPrefix(number int64) []byte { return indexKey(nil, rangeDay, uint64(number)%DaysKept) }

func dayKey(number int64, project string) []byte { return addName(dayPrefix(number), project) }

// dayRow returns a project's row for a day, or an empty row if there is none.
func (r *rows) dayRow(number int64, project string) *metav1.Day {
	if row := (&metav1.Day{}); r.read(dayKey(number, project), row) && row.GetNumber() == number {
		return row
	}
	return &metav1.Day{Number: number}
}

// days maintains the daily statistics of projects.
type days struct{ tx *change }

// addPulls adds each project's pulls to the hour of the command.
func (t days) addPulls(byProject map[string]int64) {
	if t.tx.system.GetVersion() < version9 || len(byProject) == 0 || t.tx.wall < 0 {
		return
	}
	number, at := DayOf(t.tx.wall), int(t.tx.wall%day/hour)
	add := func(project string, n int64) {
		row := t.tx.dayRow(number, project)
		row.Pulls = append(row.Pulls, make([]int64, max(0, at+1-len(row.GetPulls())))...)
		row.Pulls[at] += n
		t.tx.put(dayKey(number, project), row)
	}
	var sum int64
	for project, n := range byProject { // each project has its own row, so the order of iteration has no effect
		add(project, n)
		sum += n
	}
	add(AllProjects, sum)
}

// measure records the sizes of the next batch of projects for a day, and deletes what an older day left in the same slot.
func (t days) measure(c *metav1.MeasureDay) (*metav1.Result, error) {
	number := c.GetNumber()
	if number < 0 {
		return nil, invalid(metav1.Noun_NOUN_SIZE, "day: got %d, expected the days since 1970", number)
	}
	all := t.tx.dayRow(number, AllProjects)
	if all.GetMeasured() {
		return countResult(0, false), nil
	}
	projects, more := t.nextProjects(number, all.GetAfter())
	for _, project := range projects {
		row, m := t.tx.dayRow(number, project), t.tx.meter(project)
		row.Used, row.Held = m.GetUsed(), m.GetHeld()
		if key := dayKey(number, project); row.GetUsed() == 0 && row.GetHeld() == 0 && len(row.GetPulls()) == 0 {
			t.tx.del(key)
		} else {
			t.tx.put(key, row)
		}
		all.Used, all.Held, all.After = all.GetUsed()+m.GetUsed(), all.GetHeld()+m.GetHeld(), project
	}
	if !more {
		all.Measured, all.After = true, ""
	}
	t.tx.put(dayKey(number, AllProjects), all)
	return countResult(int64(len(projects)), more), nil
}

// nextProjects returns the next projects that have a usage meter or a row in the day's slot.
func (t days) nextProjects(number int64, after string) (projects []string, more bool) {
	for _, prefix := range [][]byte{prefixKey(nil, rangeMeter), dayPrefix(number)} {
		page, _, _ := list(&t.tx.rows, prefix, afterName(prefix, after), cleanupStep+1, func(rest, _ []byte) (string, bool) {
			name, _ := cutName(rest)
			return name, name != AllProjects
		})
		projects = append(projects, page...)
	}
	slices.Sort(projects)
	projects = slices.Compact(projects)
	return projects[:min(len(projects), cleanupStep)], len(projects) > cleanupStep
}

// Days reads the daily statistics of projects. It is valid until its View is closed.
type Days struct{ v *View }

// Days returns the daily statistics of the view.
func (v *View) Days() Days { return Days{v} }

// Gap returns a message that explains why daily usage is not being recorded, or "" if it is.
func (d Days) Gap() string {
	switch {
	case d.v.system.GetVersion() < version9:
		return "daily usage is recorded once the upgrade is finalized: run `pontoon cluster finalize`"
	case len(d.v.system.GetUnmetered()) > 0:
		return "project sizes are being measured after an upgrade: until that finishes they are too low, and are not recorded"
	}
	return ""
}

// Due reports whether MeasureDay has work to do for a day that has ended. It is false for days before the first project
// existed.
func (d Days) Due(number int64) (due bool, err error) {
	if d.Gap() != "" || d.v.dayRow(number, AllProjects).GetMeasured() {
		return false, d.v.err
	}
	if d.v.dayRow(number-1, AllProjects).GetMeasured() || d.v.hasPrefix(dayPrefix(number)) {
		return true, d.v.err
	}
	d.v.scan(prefixKey(nil, rangeUsage), nil, func(key, value []byte) bool {
		row := &metav1.Usage{}
		due = d.v.decode(key, value, row) && DayOf(row.GetCreated().GetWallTime()) <= number
		return !due
	})
	return due, d.v.err
}

// Of returns one day of a project or of AllProjects. Used and Held are 0 unless Measured is true.
func (d Days) Of(project string, number int64) (*metav1.Day, error) {
	row := d.v.dayRow(number, project)
	row.Measured = d.v.dayRow(number, AllProjects).GetMeasured()
	if !row.GetMeasured() {
		row.Used, row.Held = 0, 0
	}
	return row, d.v.err
}

// Weight is the current size of a project, in bytes. The fields are those of metav1.Meter.
type Weight struct {
	Project    string
	Used, Held int64
}

// Weights returns the current total of all projects and the n largest projects, largest first. It reads one row for each
// project.
func (d Days) Weights(n int) (all Weight, largest []Weight, err error) {
	all.Project = AllProjects
	m := &metav1.Meter{}
	d.v.scan(prefixKey(nil, rangeMeter), nil, func(key, value []byte) bool {
		if d.v.decode(key, value, m) && m.GetUsed()+m.GetHeld() > 0 {
			project, _ := cutName(key[1:])
			all.Used, all.Held = all.Used+m.GetUsed(), all.Held+m.GetHeld()
			largest = append(largest, Weight{project, m.GetUsed(), m.GetHeld()})
			for i := len(largest) - 1; i > 0 && m.GetUsed()+m.GetHeld() > largest[i-1].Used+largest[i-1].Held; i-- {
				largest[i-1], largest[i] = largest[i], largest[i-1]
			}
			largest = largest[:min(n, len(largest))]
		}
		return true
	})
	return all, largest, d.v.err
}

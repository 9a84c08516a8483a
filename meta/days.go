package meta

import (
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const rangeDay byte = 0x94 // u64 day mod DaysKept, name project or ** -> Day

// dayFeature declares the commands and key ranges of daily usage statistics.
var dayFeature = feature{
	commands: []commandSpec{command(versionOfConsole, nodesOnly, withChange(days.measure))},
	ranges: []keyRange{
		{rangeDay, "day", restoreKeep}, // the days between the snapshot and the restore have no statistics
	},
}

// DaysKept is for how many days the figures of projects are kept. The rows are a ring with so many places, and a day takes the
// place of the one that long before it. So a project never has more, and a leader whose wall clock is years off costs one day.
// It is part of the format.
const DaysKept = 180

// AllProjects stands for the sum of all projects.
const AllProjects = policy.Everything

// DayOf answers the number of the day of UTC that has a wall time, in Unix nanoseconds.
func DayOf(wall int64) int64 { return wall / day }

func dayPrefix(number int64) []byte { return indexKey(nil, rangeDay, uint64(number)%DaysKept) }

func dayKey(number int64, project string) []byte { return addName(dayPrefix(number), project) }

// dayRow answers an empty row where there is none of that day.
func (r *rows) dayRow(number int64, project string) *metav1.Day {
	if row := (&metav1.Day{}); r.read(dayKey(number, project), row) && row.GetNumber() == number {
		return row
	}
	return &metav1.Day{Number: number}
}

// days keeps the figures of projects by day.
type days struct{ *change }

// addPulls adds those of projects to the hour of the command.
func (t days) addPulls(byProject map[string]int64) {
	if t.system.GetVersion() < versionOfConsole || len(byProject) == 0 || t.wall < 0 {
		return
	}
	number, at := DayOf(t.wall), int(t.wall%day/hour)
	add := func(project string, n int64) {
		row := t.dayRow(number, project)
		row.Pulls = append(row.Pulls, make([]int64, max(0, at+1-len(row.GetPulls())))...)
		row.Pulls[at] += n
		t.put(dayKey(number, project), row)
	}
	var sum int64
	for project, n := range byProject { // each has a row of its own, so the order leaves no trace
		add(project, n)
		sum += n
	}
	add(AllProjects, sum)
}

// measure does a step of a day's measurement, and removes what the round before has left in its place.
func (t days) measure(c *metav1.MeasureDay) (*metav1.Result, error) {
	number := c.GetNumber()
	if number < 0 {
		return nil, invalid(metav1.Noun_NOUN_SIZE, "day: got %d, expected the days since 1970", number)
	}
	all := t.dayRow(number, AllProjects)
	if all.GetMeasured() {
		return counted(0, false), nil
	}
	projects, more := t.toMeasure(number, all.GetAfter())
	for _, project := range projects {
		row, m := t.dayRow(number, project), t.meter(project)
		row.Used, row.Held = m.GetUsed(), m.GetHeld()
		if key := dayKey(number, project); row.GetUsed() == 0 && row.GetHeld() == 0 && len(row.GetPulls()) == 0 {
			t.del(key)
		} else {
			t.put(key, row)
		}
		all.Used, all.Held, all.After = all.GetUsed()+m.GetUsed(), all.GetHeld()+m.GetHeld(), project
	}
	if !more {
		all.Measured, all.After = true, ""
	}
	t.put(dayKey(number, AllProjects), all)
	return counted(int64(len(projects)), more), nil
}

// toMeasure answers the next projects that have a meter, or a row in the place of a day.
func (t days) toMeasure(number int64, after string) (projects []string, more bool) {
	for _, prefix := range [][]byte{oneRow(nil, rangeMeter), dayPrefix(number)} {
		some, _, _ := list(&t.rows, prefix, afterName(prefix, after), choreStep+1, func(rest, _ []byte) (string, bool) {
			name, _ := cutName(rest)
			return name, name != AllProjects
		})
		projects = append(projects, some...)
	}
	slices.Sort(projects)
	projects = slices.Compact(projects)
	return projects[:min(len(projects), choreStep)], len(projects) > choreStep
}

// Days answers the figures of projects by day. It is valid as long as its View.
type Days struct{ v *View }

// Days is the view's.
func (v *View) Days() Days { return Days{v} }

// Gap says for people why days are not measured now; it is empty when they are.
func (d Days) Gap() string {
	switch {
	case d.v.system.GetVersion() < versionOfConsole:
		return "daily usage is recorded once the upgrade is finalized: run `pontoon cluster finalize`"
	case len(d.v.system.GetUnmetered()) > 0:
		return "project sizes are being measured after an upgrade: until that finishes they are too low, and are not recorded"
	}
	return ""
}

// Due says whether MeasureDay has something to do for a day that has ended. It has not for one before the first project.
func (d Days) Due(number int64) (due bool, err error) {
	if d.Gap() != "" || d.v.dayRow(number, AllProjects).GetMeasured() {
		return false, d.v.err
	}
	if d.v.dayRow(number-1, AllProjects).GetMeasured() || d.v.any(dayPrefix(number)) {
		return true, d.v.err
	}
	d.v.scan(oneRow(nil, rangeUsage), nil, func(key, value []byte) bool {
		row := &metav1.Usage{}
		due = d.v.decode(key, value, row) && DayOf(row.GetCreated().GetWallTime()) <= number
		return !due
	})
	return due, d.v.err
}

// Of answers a project's day, or that of AllProjects. Used and Held are 0 unless it is Measured.
func (d Days) Of(project string, number int64) (*metav1.Day, error) {
	row := d.v.dayRow(number, project)
	if row.Measured = d.v.dayRow(number, AllProjects).GetMeasured(); !row.GetMeasured() {
		row.Used, row.Held = 0, 0
	}
	return row, d.v.err
}

// Weight is what a project stores now, in bytes as in metav1.Meter.
type Weight struct {
	Project    string
	Used, Held int64
}

// Weights answers the sum of all projects now, and the n that store most, the largest first. It reads a row for each project.
func (d Days) Weights(n int) (all Weight, largest []Weight, err error) {
	all.Project = AllProjects
	m := &metav1.Meter{}
	d.v.scan(oneRow(nil, rangeMeter), nil, func(key, value []byte) bool {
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

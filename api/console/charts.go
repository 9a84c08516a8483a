package console

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// pullDays is the number of days in the hourly pull chart, including today.
const pullDays = 7

// charts is the data of the template "charts": storage by day and pulls by hour.
type charts struct {
	Problem *problem
	// GapReason is the server's explanation of why days are not recorded.
	GapReason string
	Spans     []chartSpan

	// Series names the segments of Storage's bars, from the bottom. Days has a row for each measured day, newest first.
	Storage plot
	Series  []chartSeries
	Days    []dayRow

	// Pulls is the hourly chart. Hours lists the hours that had pulls, newest first.
	Pulls      plot
	Hours      []hourRow
	Busiest    hourRow
	TotalPulls int64
}

// chartSpan is a link to the same page with a different number of days.
type chartSpan struct {
	Days    int32
	Href    string
	Current bool
}

type chartSeries struct {
	Name, Class string
	// Href is empty unless the series is a project.
	Href string
	// Now is today's size in bytes.
	Now int64
}

type dayRow struct {
	Date  string
	Parts []int64
	Sum   int64
}

type hourRow struct {
	From  time.Time
	Pulls int64
}

// charts fetches the usage of a project, or of all projects if project is empty. An error is returned in the Problem
// field.
func (c *Console) charts(v *visit, project string) *charts {
	out, days := &charts{}, int32(30)
	for _, n := range []int32{30, 90, 180} {
		if text := strconv.Itoa(int(n)); v.query("days") == text {
			days = n
		}
		out.Spans = append(out.Spans, chartSpan{Days: n, Href: v.with("days", strconv.Itoa(int(n))) + "#storage"})
	}
	for i := range out.Spans {
		out.Spans[i].Current = out.Spans[i].Days == days
	}
	res, err := invoke(v, c.api.Usage.GetUsage, &adminv1.GetUsageRequest{Project: project, Days: days})
	out.Problem, out.GapReason = v.problem(err), res.GetGap()
	if err != nil {
		return out
	}
	if project == "" {
		out.byProject(v, res)
	} else {
		out.Series = []chartSeries{{Name: v.text("charts.used")}, {Name: v.text("charts.held"), Class: trashClass}}
		out.drawStorage(res.GetDays(), func(i int) []int64 { return []int64{res.GetDays()[i].GetUsed(), res.GetDays()[i].GetHeld()} })
	}
	out.drawPulls(res.GetDays()[max(0, len(res.GetDays())-pullDays):])
	return out
}

// byProject draws the largest projects, and any remainder as one more series.
func (c *charts) byProject(v *visit, res *adminv1.GetUsageResponse) {
	for _, p := range res.GetLargest() {
		c.Series = append(c.Series, chartSeries{Name: p.GetProject(), Href: home + "projects/" + p.GetProject()})
	}
	parts, others := make([][]int64, len(res.GetDays())), false
	for i, all := range res.GetDays() {
		rest := all.GetUsed() + all.GetHeld()
		for _, p := range res.GetLargest() {
			stored := p.GetDays()[i].GetUsed() + p.GetDays()[i].GetHeld()
			parts[i], rest = append(parts[i], stored), rest-stored
		}
		parts[i], others = append(parts[i], rest), others || rest > 0
	}
	if others {
		c.Series = append(c.Series, chartSeries{Name: v.text("charts.others"), Class: othersClass})
	}
	c.drawStorage(res.GetDays(), func(i int) []int64 { return parts[i][:len(c.Series)] })
}

func (c *charts) drawStorage(days []*adminv1.UsageDay, partsOf func(day int) []int64) {
	stacks, classes := make([]stack, len(days)), make([]string, len(c.Series))
	for i := range c.Series {
		classes[i] = cmp.Or(c.Series[i].Class, "s"+strconv.Itoa(i))
		c.Series[i].Class, c.Series[i].Now = classes[i], partsOf(len(days) - 1)[i]
	}
	for i, d := range days {
		if (len(days)-1-i)%max(1, len(days)/4) == 0 {
			stacks[i].label = monthAndDay(d)
		}
		if d.GetMeasured() {
			row := dayRow{d.GetDate(), partsOf(i), d.GetUsed() + d.GetHeld()}
			stacks[i].title, stacks[i].parts = row.Date+": "+size(row.Sum), row.Parts
			c.Days = append(c.Days, row)
		}
	}
	slices.Reverse(c.Days)
	c.Storage = plotOf(stacks, classes, bytesScale)
}

func (c *charts) drawPulls(days []*adminv1.UsageDay) {
	var stacks []stack
	for i, d := range days {
		midnight, _ := time.Parse(time.DateOnly, d.GetDate()) // the server always sends a valid date
		for hour, n := range d.GetPulls() {
			row := hourRow{midnight.Add(time.Duration(hour) * time.Hour), n}
			s := stack{title: row.From.Format("2006-01-02 15:04 UTC: ") + formatNumber(n), parts: []int64{n}}
			if hour == 0 {
				s.rule = true
			} else if hour == 12 && i%2 == 0 {
				s.label = monthAndDay(d)
			}
			stacks = append(stacks, s)
			if n > 0 {
				c.Hours, c.TotalPulls = append(c.Hours, row), c.TotalPulls+n
			}
			if n >= c.Busiest.Pulls {
				c.Busiest = row
			}
		}
	}
	slices.Reverse(c.Hours)
	c.Pulls = plotOf(stacks, []string{"s0"}, countScale)
}

// monthAndDay formats a day as MM-DD in every language.
func monthAndDay(d *adminv1.UsageDay) string {
	date := d.GetDate()
	return date[max(0, len(date)-len("01-04")):]
}

// Stored returns the size in bytes on the latest measured day.
func (c *charts) Stored() int64 {
	if len(c.Days) == 0 {
		return 0
	}
	return c.Days[0].Sum
}

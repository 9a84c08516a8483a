package console

import (
	"math"
	"strconv"

	"connectrpc.com/connect"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func (c *Console) routeRetentionTab() {
	c.projectTab("retention", func(v *visit, at place) (*page, error) { return nil, c.renderRetention(v, scope(at.Pattern()), at) })
	c.projectTab("retention/schedule", c.scheduleForm)
}

// readRetention returns the retention of a project. It returns all rules that the visitor may review if project is empty or
// inaccessible, or if the cluster's version has no retention of projects.
func (c *Console) readRetention(v *visit, project string) (*adminv1.GetRetentionResponse, error) {
	res, err := invoke(v, c.api.Retention.GetRetention, &adminv1.GetRetentionRequest{Project: project})
	if project != "" && hasCode(err, connect.CodeFailedPrecondition, connect.CodePermissionDenied, connect.CodeInvalidArgument) {
		return c.readRetention(v, "")
	}
	return res, err
}

func (c *Console) scheduleForm(v *visit, at place) (*page, error) {
	current, err := invoke(v, c.api.Retention.GetRetention, &adminv1.GetRetentionRequest{Project: at.Name()})
	if err != nil {
		return nil, err
	}
	next, percent := current.GetPolicy(), ""
	if next.GetApproveAbove() != 0 {
		percent = strconv.Itoa(int(next.GetApproveAbove()))
	}
	set := func(preview bool) error {
		limit, err := formNumber(v, "approve_above", 100)
		if err != nil || limit != math.Trunc(limit) || (limit == 0 && v.form("approve_above") != "") {
			return badRequest("retention.bad.percent", v.form("approve_above"))
		}
		next.Schedule, next.ApproveAbove = v.form("schedule"), int32(limit)
		req := &adminv1.SetRetentionRequest{Project: at.Name(), Policy: next, Revision: current.GetRevision(), Preview: preview}
		_, err = invoke(v, c.api.Retention.SetRetention, req)
		return err
	}
	schedule := objectRef{retentionScheduleKind, at.Name()}
	return &page{
		Title:  v.text("retention.schedule.title"),
		Help:   tr("retention.schedule.intro"),
		Object: schedule,
		Body: []element{&inputForm{
			ID: "save-schedule", Key: "frame.button.save", Cancel: at.URL, Seen: fingerprint(next.GetSchedule(), percent),
			Fields: formFields{
				{Name: "schedule", Key: "retention.schedule", Value: next.GetSchedule()},
				{Name: "approve_above", Key: "retention.approve_above", Kind: numberField, Value: percent},
			},
			Preview: func() (element, error) {
				if err := set(true); err != nil {
					return nil, err
				}
				effect, err := c.makePlan(v, &adminv1.PlanRetentionRequest{Project: at.Name(), Policy: next}, effectRows)
				return when(err == nil, partOf("retention.effect", effect)), err
			},
			Do: func() error {
				if err := set(false); err != nil {
					return err
				}
				return v.done(at.URL, "retention.schedule.saved")
			},
		}},
	}, nil
}

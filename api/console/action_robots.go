package console

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// robotRow is a robot account with the access rules that apply to it, directly or through a group.
type robotRow struct {
	*adminv1.Robot
	Rules  []*metav1.Rule
	Source source
}

// NewestSecret returns the robot's latest secret, or nil if it never had one.
func (r robotRow) NewestSecret() *adminv1.Secret { return lastSecret(r.GetSecrets()) }

// LastUsed returns the time at which any of the robot's secrets was last used.
func (r robotRow) LastUsed() (last time.Time) {
	for _, s := range r.GetSecrets() {
		if at := s.GetLastUsed().AsTime(); at.After(last) {
			last = at
		}
	}
	return last
}

func robotRowsOf(v *visit, robots []*adminv1.Robot, p *metav1.Policy) (rows []robotRow) {
	sources := sourcesByName(v, robotKind, robots)
	for _, robot := range robots {
		subject := policy.KindRobot + robot.GetName()
		names := map[string]bool{subject: true}
		for _, g := range p.GetGroups() {
			names[policy.KindGroup+g.GetName()] = slices.Contains(g.GetMembers(), subject)
		}
		row := robotRow{robot, robot.GetProjectRules(), sources[robot.GetName()]}
		for _, rule := range p.GetRules() {
			if slices.ContainsFunc(rule.GetWho(), func(member string) bool { return names[member] }) {
				row.Rules = append(row.Rules, rule)
			}
		}
		rows = append(rows, row)
	}
	return rows
}

// robotTable is the data of the template frame.robots.
type robotTable struct {
	Rows         []robotRow
	RulesProblem *problem
	Pager        pager
}

// robotList lists the robots of a project or, outside a project, all that the visitor may see.
func (c *Console) robotList(v *visit, at place) (*page, error) {
	req := &adminv1.ListRobotsRequest{Project: at.Name(), PageSize: listRows, PageToken: v.query("page")}
	list, err := invoke(v, c.api.Access.ListRobots, req)
	if err != nil {
		return nil, err
	}
	rules, err := invoke(v, c.api.Access.GetPolicy, &adminv1.GetPolicyRequest{})
	return &page{
		Title: v.text("nav.robots"),
		Help:  tr("act.robots.text"),
		Actions: []action{{
			Key: "act.robot.new", ID: "new-robot", Icon: "plus", Primary: true, Hidden: at.readOnly(),
			Href: link("/ui/robots/new", "project", at.Name(), "repositories", v.query("repositories")),
		}},
		Body: []element{
			partOf("robots", robotTable{
				robotRowsOf(v, list.GetRobots(), rules.GetPolicy()),
				v.problem(err),
				pagerOf(v, "", list.GetNextPageToken()),
			}),
		},
	}, nil
}

func (c *Console) showRobots(v *visit) error {
	p, err := c.robotList(v, place{Permissions: c.verbsOn(v, "")})
	if err != nil {
		return err
	}
	return p.render(v, place{}, nil)
}

// robotsURL returns the list that a robot belongs to. name is NAME or PROJECT/NAME.
func robotsURL(name string) string {
	if project, _, ok := strings.Cut(name, "/"); ok && policy.CheckProjectName(project) == nil {
		return projectsPath + project + "/robots"
	}
	return "/ui/robots"
}

// ListURL returns the list that the robot belongs to.
func (r robotRow) ListURL() string { return robotsURL(r.GetName()) }

// findRobot returns nil if the robot does not exist or the visitor cannot see it.
func (c *Console) findRobot(v *visit, name string) (*adminv1.Robot, error) {
	if name == "" {
		return nil, badRequest("act.bad.name")
	}
	list, err := invoke(v, c.api.Access.ListRobots, &adminv1.ListRobotsRequest{Name: name})
	if len(list.GetRobots()) == 0 {
		return nil, err
	}
	return list.GetRobots()[0], nil
}

func (c *Console) showNewRobot(v *visit) error {
	form := url.Values{"role": {"developer"}, "repositories": {v.query("repositories")}, "lifetime": {"2160h"}}
	if project := v.query("project"); project != "" {
		form["project"], form["repositories"] = []string{project}, []string{policy.ProjectPattern(project)}
	}
	return c.renderNewRobot(v, form, nil)
}

func (c *Console) renderNewRobot(v *visit, form url.Values, cause error) error {
	p := struct {
		Fields, AdvancedFields formFields
		Problem                *problem
		Permissions            verbs
		Project, ListURL       string
	}{
		filled(form,
			formField{Name: "name", Key: "robot", Required: true},
			formField{Name: "description", Key: "robot_description"},
			roleField("role"),
			formField{Name: "repositories", Key: "repositories", Required: true},
			lifetimeField()),
		filled(form, formField{Name: "tags", Key: "robot_tags"}, formField{Name: "from", Key: "from"}),
		v.problem(cause), c.verbsOn(v, ""), form.Get("project"), robotsURL(form.Get("project") + "/"),
	}
	return v.renderAs(statusOfForm(p.Problem), "action_robots_new", p)
}

func (c *Console) createRobot(v *visit) error {
	if err := c.expandProjects(v, v.r.PostForm, "repositories"); err != nil {
		return c.renderNewRobot(v, v.r.PostForm, err)
	}
	lifetime, err := parseSpan(v.form("lifetime"))
	if err != nil {
		return err
	}
	name := c.nameOfNewRobot(v)
	res, err := invoke(v, c.api.Access.CreateRobot, &adminv1.CreateRobotRequest{
		Name: name, Description: v.form("description"), Role: v.form("role"), Lifetime: lifetime,
		Repositories: splitList(v.form("repositories")), Tags: splitList(v.form("tags")), From: splitList(v.form("from")),
	})
	if hasCode(err, connect.CodeAborted) { // possibly created by this form, if the response was lost
		if robot, _ := c.findRobot(v, name); robot != nil {
			return v.redirectWith(link("/ui/robots/secrets", "name", robot.GetName()), notice{
				Tone: warn,
				Key:  "act.robot.exists",
				Args: []string{robot.GetName()},
			})
		}
	}
	if isRejection(err) {
		return c.renderNewRobot(v, v.r.PostForm, err)
	}
	if err != nil {
		return err
	}
	return c.showSecret(v, res.GetIssued())
}

// nameOfNewRobot returns PROJECT/NAME for a robot that is created on a project's tab, or by a project's admin for that project.
func (c *Console) nameOfNewRobot(v *visit) string {
	name, project := v.form("name"), v.form("project")
	switch {
	case project != "" && !c.projectOptions(v).GetSupported():
		project = ""
	case project == "" && !strings.Contains(name, "/"):
		project = c.selfServiceProject(v, splitList(v.form("repositories")))
	}
	if project == "" {
		return name
	}
	return project + "/" + strings.TrimPrefix(name, project+"/")
}

func (c *Console) showRobot(v *visit) error {
	return c.renderRobot(v, v.query("name"), url.Values{"overlap": {"24h"}, "lifetime": {"same"}}, nil)
}

func (c *Console) renderRobot(v *visit, name string, form url.Values, cause error) error {
	robot, err := c.findRobot(v, name)
	if err != nil {
		return err
	}
	if robot == nil {
		return robotGone(v, name)
	}
	rules, err := invoke(v, c.api.Access.GetPolicy, &adminv1.GetPolicyRequest{})
	lifetime := lifetimeField()
	lifetime.Choices = append([]string{"same"}, lifetime.Choices...)
	p := struct {
		Robot                 robotRow
		Secrets               secretTable
		Fields                formFields
		Problem, RulesProblem *problem
		Permissions           verbs
	}{
		robotRowsOf(v, []*adminv1.Robot{robot}, rules.GetPolicy())[0], secretTableOf(robot.GetSecrets()),
		filled(form, spanField("overlap", "now", "1h", "24h", "168h"), lifetime), v.problem(cause), v.problem(err), c.verbsOn(v, ""),
	}
	return v.renderAs(statusOfForm(p.Problem), "action_robots_detail", p)
}

func robotGone(v *visit, name string) error {
	return v.redirectWith("/ui/robots", notice{Tone: info, Key: "act.robot.gone", Args: []string{name}})
}

// rotateRobot does nothing if the robot has a newer secret than the page showed. Otherwise a resubmitted form would
// expire the secret that it issued the first time.
func (c *Console) rotateRobot(v *visit) (err error) {
	req := &adminv1.RotateRobotRequest{Name: v.form("name"), Newest: new(v.form("seen"))}
	if req.Overlap, err = parseSpan(v.form("overlap")); err != nil {
		return err
	}
	if req.Lifetime, err = parseSpan(v.form("lifetime")); err != nil {
		return err
	}
	res, err := invoke(v, c.api.Access.RotateRobot, req)
	if hasCode(err, connect.CodeAborted) {
		return v.redirectWith(link("/ui/robots/secrets", "name", req.GetName()), notice{Tone: warn, Key: "act.robot.rotated"})
	}
	if isRejection(err) {
		return c.renderRobot(v, req.GetName(), v.r.PostForm, err)
	}
	if err != nil {
		return err
	}
	return c.showSecret(v, res.GetIssued())
}

type robotRemovalPage struct {
	Name        string
	Fingerprint string
	Changed     bool
	Change      *adminv1.PolicyChange
}

// ListURL returns the list that the robot belongs to.
func (p robotRemovalPage) ListURL() string { return robotsURL(p.Name) }

// FormatChange formats a change as `pontoon access apply` does.
func (robotRemovalPage) FormatChange(c *adminv1.EntryChange) string {
	return c.GetSection() + ": " + c.GetName() + " " + c.GetKind()
}

func (c *Console) showRobotRemoval(v *visit) error {
	return c.robotRemoval(v, v.query("name"), func(p robotRemovalPage) error { return v.render("action_robots_remove", p) })
}

// robotRemoval calls then with a preview of the removal, if the robot exists.
func (c *Console) robotRemoval(v *visit, name string, then func(robotRemovalPage) error) error {
	robot, err := c.findRobot(v, name)
	if err != nil {
		return err
	}
	if robot == nil {
		return robotGone(v, name)
	}
	if err := v.rejectManaged(objectRef{robotKind, robot.GetName()}); err != nil {
		return err
	}
	res, err := invoke(v, c.api.Access.RemoveRobot, &adminv1.RemoveRobotRequest{Name: robot.GetName(), DryRun: true})
	if err != nil {
		return err
	}
	p := robotRemovalPage{Name: robot.GetName(), Change: res.GetChange()}
	shown := []any{lastSecret(robot.GetSecrets()).GetId()} // distinguishes a new robot with the same name
	for _, change := range p.Change.GetChanges() {
		shown = append(shown, p.FormatChange(change))
	}
	p.Fingerprint = fingerprint(shown...)
	return then(p)
}

func (c *Console) removeRobot(v *visit) error {
	return c.robotRemoval(v, v.form("name"), func(p robotRemovalPage) (err error) {
		p.Changed = p.Fingerprint != v.form("seen")
		if !p.Changed {
			_, err = invoke(v, c.api.Access.RemoveRobot, &adminv1.RemoveRobotRequest{Name: p.Name, Revision: new(p.Change.GetRevision())})
			p.Changed = hasCode(err, connect.CodeAborted)
		}
		if p.Changed {
			return v.renderAs(http.StatusConflict, "action_robots_remove", p)
		}
		if err != nil {
			return err
		}
		return v.redirectWith(p.ListURL(), notice{Tone: good, Key: "act.robot.removed", Args: []string{p.Name}})
	})
}

package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// projectService implements ProjectService. This file has the methods for projects themselves.
type projectService struct {
	*accessService
	history  *nameHistory
	creators []string
}

func newProjectService(c Config) projectService {
	return projectService{newAccessService(c), newNameHistory(c), c.ProjectCreators}
}

// Values of Project.Visibility.
const (
	visibilityPrivate = "private"
	visibilityPublic  = "public"
)

func parseVisibility(word string) (public bool, err error) {
	if word != visibilityPrivate && word != visibilityPublic {
		return false, invalidField(metav1.Noun_NOUN_PROJECT, "visibility", "got %.80q, expected private or public", word)
	}
	return word == visibilityPublic, nil
}

// viewProject is like viewAsCaller for all repositories of a project.
func (a *accessService) viewProject(ctx context.Context, project string, fn func(callerView) error) error {
	if err := policy.CheckProjectName(project); err != nil {
		return invalid(metav1.Noun_NOUN_PROJECT, "%w", err)
	}
	return viewAsCaller(ctx, a.ledger, policy.ProjectPattern(project), fn)
}

// projectChange is a requested change of one project.
type projectChange struct {
	project string
	command *metav1.Command
	// grants is true if the change may add permissions.
	grants, dryRun bool
	// inspect, if set, sees the state before and after the change, and may reject it.
	inspect func(before callerView, after *meta.View) error
}

// changeProject tries a change and, unless it is a dry run, proposes it. A rejected command therefore never reaches the log.
func (a *accessService) changeProject(ctx context.Context, c projectChange) error {
	err := a.viewProject(ctx, c.project, func(v callerView) error {
		c.command.Envelope = envelope(ctx)
		after, err := v.Suppose(c.command)
		switch {
		case err != nil:
			return err
		case a.noRules != nil && c.grants && !after.Access().Rules().OnlyInitial():
			return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_POLICY, "%v", a.noRules)
		case c.inspect != nil:
			return c.inspect(v, after)
		}
		return nil
	})
	if err != nil || c.dryRun {
		return err
	}
	_, err = propose(ctx, a.ledger, c.command)
	return err
}

func (s projectService) GetProjectOptions(
	ctx context.Context, _ *adminv1.GetProjectOptionsRequest,
) (*adminv1.GetProjectOptionsResponse, error) {
	out := &adminv1.GetProjectOptionsResponse{}
	return out, viewAsCaller(ctx, s.ledger, "", func(v callerView) error {
		out.Supported = v.Access().Projects() == nil
		out.MayCreate = out.GetSupported() && v.rights.MayCreateProject(s.creators)
		name, _ := v.Access().PersonalProject(v.id.Subject)
		if name != "" && v.rights.Allows(policy.List, policy.ProjectPattern(name)) && v.Access().ProjectExists(name) {
			out.PersonalProject = name
		}
		return nil
	})
}

func (s projectService) CreateProject(ctx context.Context, req *adminv1.CreateProjectRequest) (*adminv1.CreateProjectResponse, error) {
	public, err := parseVisibility(cmp.Or(req.GetVisibility(), visibilityPrivate))
	if err != nil {
		return nil, err
	}
	name, out := req.GetProject(), &adminv1.CreateProjectResponse{}
	change := projectChange{project: name, grants: true, dryRun: true, command: &metav1.Command{Kind: &metav1.Command_CreateProject{
		CreateProject: &metav1.CreateProject{Project: name, Description: req.GetDescription(), Public: public, Creators: s.creators},
	}}}
	var isAdmin, existed, cached bool
	change.inspect = func(v callerView, _ *meta.View) error {
		isAdmin, existed = v.rights.Allows(policy.Administer, policy.Everything), v.Access().ProjectExists(name)
		cached = v.Access().CachesAllNames()
		return nil
	}
	if err := s.changeProject(ctx, change); err != nil {
		return nil, err
	}
	if !isAdmin {
		if used, err := s.history.hadRepositories(ctx, name); err != nil || used {
			return nil, cmp.Or(err, meta.ProjectNameError(name))
		}
	}
	if _, err := propose(ctx, s.ledger, change.command); err != nil {
		return nil, err
	}
	out.Project, out.Warnings, err = s.read(ctx, name)
	if existed {
		out.Warnings = append(out.Warnings,
			"the name was already in use: its repositories, rules and settings are kept, and members get access to them")
	}
	if cached {
		out.Warnings = append(out.Warnings,
			"a pull-through cache covers all repositories (**), so the project's new repositories do not accept pushes")
	}
	return out, err
}

// nameHistory looks up earlier uses of project names. log may be nil.
type nameHistory struct {
	ledger meta.Ledger
	log    ProjectHistory
}

func newNameHistory(c Config) *nameHistory {
	log, ok := c.Audit.(ProjectHistory)
	if !ok && c.Audit != nil {
		log = searchedHistory{c.Audit, semaphore.NewWeighted(1)}
	}
	return &nameHistory{c.Ledger, log}
}

// searchedHistory is the ProjectHistory of an Audit that has none. It runs one search at a time, because a node rejects searches
// above a small limit.
type searchedHistory struct {
	log  Audit
	turn *semaphore.Weighted
}

// HadRepositories implements ProjectHistory.
func (h searchedHistory) HadRepositories(ctx context.Context, project string, since time.Time) (bool, error) {
	if err := h.turn.Acquire(ctx, 1); err != nil {
		return false, err
	}
	defer h.turn.Release(1)
	found := errors.New("found")
	q := &adminv1.SearchAuditRequest{Repository: policy.ProjectPattern(project), Action: "repository", Outcome: "accepted"}
	if !since.IsZero() {
		q.Since = timestampOf(since.UnixNano())
	}
	err := h.log.Search(ctx, q, func(res *adminv1.SearchAuditResponse) error {
		if len(res.GetRecords()) > 0 {
			return found
		}
		return nil
	})
	if err == nil || errors.Is(err, found) {
		return err != nil, nil
	}
	return false, fmt.Errorf("search the audit log for the name %s: %w", project, err)
}

// hadRepositories reports whether the audit log records a repository of the project. Denied requests do not count, because anybody
// could reserve a name with one; a new project's admins do not see them. Nor do the repositories of a project that the caller may
// create again.
func (h *nameHistory) hadRepositories(ctx context.Context, project string) (bool, error) {
	if h.log == nil {
		return false, nil
	}
	var since time.Time
	id, _ := identityOf(ctx)
	err := h.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		if v.Access().MayRecreateProject(project, id.Subject) {
			since = time.Unix(0, v.Access().ProjectStart(project))
		}
		return nil
	})
	if err != nil {
		return false, err
	}
	return h.log.HadRepositories(ctx, project, since)
}

func (s projectService) GetProject(ctx context.Context, req *adminv1.GetProjectRequest) (*adminv1.GetProjectResponse, error) {
	project, warnings, err := s.read(ctx, req.GetProject())
	return &adminv1.GetProjectResponse{Project: project, Warnings: warnings}, err
}

// read returns a project as BrowseService lists it. A project that the caller may not see is not found.
func (s projectService) read(ctx context.Context, name string) (project *adminv1.Project, warnings []string, err error) {
	if err := policy.CheckProjectName(name); err != nil {
		return nil, nil, invalid(metav1.Noun_NOUN_PROJECT, "%w", err)
	}
	browse := browseService{historyService: historyService{ledger: s.ledger, noDelete: s.noDelete}}
	list, err := browse.ListProjects(ctx, &adminv1.ListProjectsRequest{Name: name})
	if err != nil {
		return nil, nil, err
	}
	err = viewAsCaller(ctx, s.ledger, "", func(v callerView) error {
		if len(list.GetProjects()) == 0 || !v.Access().ProjectExists(name) {
			return projectNotFound(name)
		}
		project, warnings = list.GetProjects()[0], s.exposureWarnings(v, name)
		return nil
	})
	return project, warnings, err
}

func projectNotFound(name string) error {
	return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_PROJECT,
		"project %s: not found: `pontoon project list` shows your projects", name)
}

// isPublicRule reports whether an access rule allows pulls without a login.
func (v callerView) isPublicRule(r *metav1.Rule) bool {
	return v.rules().AnonymousLimit() != policy.AnonymousNoAccess &&
		slices.Contains(r.GetWho(), policy.Anonymous) && policy.RoleHas(r.GetRole(), policy.Pull)
}

// publicScope returns the repositories that access rules make public.
func (v callerView) publicScope() reviewScope {
	return newReviewScope(slices.Concat(mapped(filter(v.rules().Policy().GetRules(), v.isPublicRule), (*metav1.Rule).GetRepositories)...))
}

// describeProject adds the settings of a project to its entry in a list.
func (v callerView) describeProject(p *adminv1.Project, public reviewScope) {
	row := v.rules().Project(p.GetName())
	p.Description, p.Visibility = row.GetDescription(), visibilityPrivate
	if row.GetPersonal() {
		p.PersonalOf = row.GetCreator()
	}
	patterns := []string{policy.ProjectPattern(p.GetName())}
	if p.GetName() == meta.ProjectOf("") {
		patterns = append(patterns, "*") // names without a slash
	}
	if v.rules().For(policy.Identity{Subject: policy.Anonymous}, nil).Allows(policy.Pull, policy.ProjectPattern(p.GetName())) {
		p.Visibility = visibilityPublic
	} else {
		p.PartlyPublic = public.overlaps(patterns)
	}
}

// exposureWarnings tells a project's admins and auditors why the project is not as private as its settings say.
func (s projectService) exposureWarnings(v callerView, name string) []string {
	if !v.rights.Allows(policy.Review, policy.ProjectPattern(name)) {
		return nil
	}
	warnings := s.logins().warnings()
	if hasInitial(v.rules()) && s.logins().required {
		warnings = append(warnings, "no project is private while the rule initial exists: "+
			"every local and htpasswd user may pull, push and delete everywhere. "+
			"A registry-wide admin removes it with `pontoon access apply FILE --remove-rule initial`")
	}
	mayBePublic := v.rules().AnonymousLimit() != policy.AnonymousNoAccess
	if !mayBePublic && v.rules().Project(name).GetPublic() {
		warnings = append(warnings,
			"the project is private only because of the setting projects.forbidpublic: set its visibility to private")
	}
	if open := namesOf(v.policyRulesOn(name), func(r *metav1.Rule) bool {
		return v.isPublicRule(r) || (policy.RoleHas(r.GetRole(), policy.Pull) && slices.Contains(r.GetWho(), policy.Everybody))
	}); len(open) > 0 && !v.rules().Project(name).GetPublic() {
		warnings = append(warnings,
			"the project is not private, because these access rules let anonymous or everybody pull: "+joinFirst(open))
	}
	if name == meta.ProjectOf("") {
		warnings = append(warnings, "members and visibility apply to library/**, but not to repositories whose names have no slash: "+
			"use access rules for those")
	}
	return warnings
}

// policyRulesOn returns the rules of the access policy that apply to any repository of a project, without their other patterns.
func (v callerView) policyRulesOn(project string) []*metav1.Rule {
	within := newReviewScope([]string{policy.ProjectPattern(project)})
	overlapping := filter(v.rules().Policy().GetRules(), func(r *metav1.Rule) bool { return within.overlaps(r.GetRepositories()) })
	return mapped(overlapping, within.showRule)
}

func (s projectService) UpdateProject(ctx context.Context, req *adminv1.UpdateProjectRequest) (*adminv1.UpdateProjectResponse, error) {
	c := &metav1.UpdateProject{Project: req.GetProject(), Description: req.Description}
	if req.Visibility != nil {
		public, err := parseVisibility(req.GetVisibility())
		if err != nil {
			return nil, err
		}
		c.Public = &public
	}
	err := s.changeProject(ctx, projectChange{
		project: c.GetProject(),
		grants:  c.GetPublic(),
		command: &metav1.Command{Kind: &metav1.Command_UpdateProject{UpdateProject: c}},
	})
	if err != nil {
		return nil, err
	}
	project, warnings, err := s.read(ctx, c.GetProject())
	return &adminv1.UpdateProjectResponse{Project: project, Warnings: warnings}, err
}

func (s projectService) DeleteProject(ctx context.Context, req *adminv1.DeleteProjectRequest) (*adminv1.DeleteProjectResponse, error) {
	name, out := req.GetProject(), &adminv1.DeleteProjectResponse{}
	command := func() *metav1.Command {
		return &metav1.Command{Kind: &metav1.Command_DeleteProject{DeleteProject: &metav1.DeleteProject{Project: name}}}
	}
	err := s.changeProject(ctx, projectChange{
		project: name,
		dryRun:  true,
		command: command(),
		inspect: func(v callerView, after *meta.View) error {
			out.Deleted, out.Warnings = v.deletedWith(name)
			if !after.Access().MayRecreateProject(name, v.id.Subject) {
				out.Warnings = append(out.Warnings, "afterwards, only a registry-wide admin can create a project of this name")
			}
			stops, err := v.stopWarnings(s.logins(), after) // the project's robots may be admins of other projects
			out.Warnings = append(stops, out.GetWarnings()...)
			return err
		},
	})
	for more := err == nil && !req.GetDryRun(); more; {
		var result *metav1.Result
		result, err = propose(ctx, s.ledger, command())
		more = err == nil && result.GetCount().GetMore()
	}
	return out, err
}

// deletedWith describes what the deletion of a project removes.
func (v callerView) deletedWith(project string) (deleted, warnings []string) {
	row, delegated := v.rules().Project(project), v.rules().Delegated(project)
	_, robots, _ := v.rights.WithoutProject(project) // the deletion was tried
	report := func(label string, names []string) {
		if len(names) > 0 {
			deleted = append(deleted, label+": "+joinFirst(names))
		}
	}
	var members []string
	for _, m := range row.GetMembers() {
		members = append(members, m.GetSubject())
	}
	own := v.rules().ProjectPolicy(project)
	report("members", members)
	report("robots and their secrets", append(allNames(own.GetRobots()), robots...))
	report("immutable tags", allNames(own.GetProtections()))
	inFile := append(allNames(delegated.GetRules()), allNames(delegated.GetProtections())...)
	report("its patterns in access rules and protections", inFile)
	deleted = append(deleted,
		"any quota, retention rules, policies, exemptions, freezes, webhooks, replication rules, remotes, caches "+
			"and usage history of its own")
	if len(inFile)+len(robots) > 0 {
		warnings = append(warnings,
			"if you keep the access rules in a file, remove the project from it too, or the next apply restores them")
	}
	return deleted, warnings
}

func allNames[T namedEntry](entries []T) []string {
	return namesOf(entries, func(T) bool { return true })
}

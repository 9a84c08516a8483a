package console

import (
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const newProjectPath = home + "new-project"

func (c *Console) routeProjects() {
	c.page(newProjectPath, c.newProject)
	c.projectTab("access", c.ownAccess)
	c.projectTab("members", c.members)
	c.projectTab("members/edit", c.memberForm)
	c.projectTab("members/remove", c.memberRemoval)
	c.projectTab("robots", c.robotList)
	c.projectTab("settings", c.projectSettings)
	c.projectTab("settings/delete", c.projectDeletion)
}

// projectOptions returns nil if the call fails, which offers nothing.
func (c *Console) projectOptions(v *visit) *adminv1.GetProjectOptionsResponse {
	res, _ := invoke(v, c.api.Project.GetProjectOptions, &adminv1.GetProjectOptionsRequest{})
	return res
}

func projectFields(description, visibility string) formFields {
	return formFields{
		{Name: "description", Key: "project.description", Value: description},
		{
			Name:      "visibility",
			Key:       "project.visibility",
			Value:     visibility,
			Kind:      selectField,
			Choices:   []string{"private", "public"},
			ChoiceKey: "project.visibility.",
		},
	}
}

func (c *Console) newProject(v *visit, _ place) (*page, error) {
	options, err := invoke(v, c.api.Project.GetProjectOptions, &adminv1.GetProjectOptionsRequest{})
	switch {
	case err != nil:
		return nil, err
	case v.user.CanLogIn && v.user.anonymous():
		return nil, v.redirect(v.loginLink())
	case !options.GetSupported():
		return &page{Title: v.text("project.new"), Body: []element{note(info, tr("project.new.unsupported"))}}, nil
	case !options.GetMayCreate():
		return &page{Title: v.text("project.new"), Body: []element{note(info, tr("project.new.denied"))}}, nil
	}
	return &page{Title: v.text("project.new"), Help: tr("project.new.help"), Body: []element{&inputForm{
		ID: "create-project", Key: "project.create", Cancel: home,
		Fields: append(formFields{{Name: "name", Key: "project.name", Required: true}}, projectFields("", "private")...),
		Do: func() error {
			name := v.form("name")
			req := &adminv1.CreateProjectRequest{Project: name, Description: v.form("description"), Visibility: v.form("visibility")}
			res, err := invoke(v, c.api.Project.CreateProject, req)
			if err != nil {
				return err
			}
			return v.doneWith(projectsPath+name, res.GetWarnings(), "project.created", name)
		},
	}}}, nil
}

func (c *Console) projectSettings(v *visit, at place) (*page, error) {
	res, err := invoke(v, c.api.Project.GetProject, &adminv1.GetProjectRequest{Project: at.Name()})
	if notFound(err) {
		return c.uncreatedProject(v, at), nil
	}
	if err != nil {
		return nil, err
	}
	if at.readOnly() {
		return &page{Body: []element{note(info, tr("act.needs.admin"))}}, nil
	}
	old, project := res.GetProject(), objectRef{projectKind, at.Name()}
	general := &inputForm{
		ID: "save-project", Key: "frame.button.save", Seen: fingerprint(old.GetDescription(), old.GetVisibility()),
		Fields: projectFields(old.GetDescription(), old.GetVisibility()),
		Do: func() error {
			req := &adminv1.UpdateProjectRequest{Project: at.Name(), Description: new(v.form("description"))}
			if v.form("visibility") != old.GetVisibility() { // an access rule, not the setting, may be what makes the project public
				req.Visibility = new(v.form("visibility"))
			}
			if _, err := invoke(v, c.api.Project.UpdateProject, req); err != nil {
				return err
			}
			return v.done(at.URL, "project.saved", at.Name())
		},
	}
	return &page{Body: []element{
		warnings(res.GetWarnings()),
		section{Title: tr("project.general"), Object: project, Body: []element{general}},
		c.quotaSection(v, old.GetQuota()),
		section{
			Title: tr("project.delete"), Help: tr("project.delete.help"), Object: project,
			Actions: []action{{Key: "project.delete", ID: "delete-project", Icon: "trash", Href: at.link("delete")}},
		},
	}}, nil
}

// uncreatedProject is a tab of a name that the visitor could see, but that no project has.
func (c *Console) uncreatedProject(v *visit, at place) *page {
	return &page{
		Body:    []element{note(info, tr("project.absent", code(at.Name())))},
		Actions: []action{{Key: "project.new", Icon: "plus", Href: newProjectPath, Hidden: !c.projectOptions(v).GetMayCreate()}},
	}
}

func (c *Console) quotaSection(v *visit, usage *adminv1.ProjectQuota) element {
	of := func(show func(int64) element, used, limit int64) element {
		if limit == 0 {
			return tr("project.quota.unlimited", show(used))
		}
		return group{meter(used, limit), tr("look.of", show(used), show(limit))}
	}
	q, help := usage.GetQuota(), "project.quota.help"
	if usage.GetInherited() {
		help = "project.quota.default"
	}
	return when(usage != nil, section{
		Title: tr("look.quota"), Help: tr(help), Object: objectRef{quotaKind, usage.GetProject()},
		Actions: []action{{
			Key:    "frame.button.edit",
			ID:     "edit-quota",
			Href:   link(adminPath+"/quotas/edit", "project", usage.GetProject()),
			Hidden: !c.isRegistryAdmin(v),
		}},
		Body: []element{facts{
			{"quota.bytes", of(byteSize, usage.GetUsed(), q.GetBytes())},
			{"quota.tags", of(number, usage.GetTags(), q.GetTags())},
			{"quota.trash", of(byteSize, usage.GetHeld(), q.GetHeld())},
		}},
	})
}

func (c *Console) isRegistryAdmin(v *visit) bool { return c.verbsOn(v, "**").Has("administer") }

func (c *Console) projectDeletion(v *visit, at place) (*page, error) {
	title := v.text("project.delete.title", at.Name())
	preview, err := invoke(v, c.api.Project.DeleteProject, &adminv1.DeleteProjectRequest{Project: at.Name(), DryRun: true})
	if isRejection(err) {
		return &page{Title: title, Object: objectRef{projectKind, at.Name()}, Body: []element{v.problem(err)}}, nil
	}
	if err != nil {
		return nil, err
	}
	form := &inputForm{
		ID:      "delete",
		Key:     "project.delete",
		Cancel:  at.URL,
		Confirm: at.Name(),
		Seen:    fingerprint(at.Project.GetCreated().AsTime(), preview.GetDeleted()),
		Do: func() error {
			if _, err := invoke(v, c.api.Project.DeleteProject, &adminv1.DeleteProjectRequest{Project: at.Name()}); err != nil {
				return err
			}
			return v.done(home, "project.deleted", at.Name())
		},
	}
	return confirmation(title, form,
		section{Title: tr("project.delete.with"), Body: []element{stacked(each(preview.GetDeleted(), english))}},
		warnings(preview.GetWarnings()),
		note(bad, tr("act.final")),
	).about(projectKind, at.Name()), nil
}

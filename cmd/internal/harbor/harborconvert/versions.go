package harborconvert

import "context"

// The minor versions of Harbor 2 that changed the meaning of a setting. An unknown version gets the older meaning, which allows less.
const (
	// ignoresResourceFilter: earlier versions copy only the artifacts of the filter's type (src/pkg/reg/filter/artifact.go).
	ignoresResourceFilter = 8
	// combinesRobotPermissions: earlier versions ignore a robot's permissions in projects if it has a system permission
	// (src/common/security/robot/context.go).
	combinesRobotPermissions = 10

	oldestKnown, newestKnown = 5, 16
)

// noteVersion reports an unknown version, and the data of components that later versions lack.
func (p *part) noteVersion(context.Context) error {
	if minor := p.System.Minor(); minor < oldestKnown || minor > newestKnown {
		p.note(unknownVersion, "version "+p.System.Version)
	}
	if p.System.Notary {
		p.note(notary)
	}
	for _, project := range p.projects {
		if project.Charts > 0 {
			p.note(chartMuseum, project.Name)
		}
	}
	return nil
}

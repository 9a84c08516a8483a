package harborconvert

// Wider permissions and weaker protections.
var (
	adminGains = &topic{Wider,
		"Project admins can also create remotes, caches and replication rules for their project.",
		"Limit their targets with the egress settings."}
	maintainerGains = &topic{Wider,
		"Maintainers can also pin images, which prevents their deletion.",
		"If that is too much, make them developers."}
	developerGains = &topic{Wider,
		"Developers can also start scans.",
		"If that is too much, make them viewers."}
	viewerGains = &topic{Wider,
		"Whoever can pull a repository also sees it in the catalog, and can read its history and export its scan results.",
		"Review guests and public projects."}
	robotGains = &topic{Wider,
		"A robot that pulls can also list and read scan results; one that pushes can scan and describe; one that deletes can pin.",
		"No robot pushes, deletes or pulls private images more than in Harbor. Review them with `pontoon robot list`."}
	robotsPullPublic = &topic{Wider,
		"These robots can pull from public projects. Harbor denied that to a system robot without effective permissions in projects.",
		"If that is too much, make the projects private: anybody can pull from them without a login."}
	systemAdmins = &topic{Wider,
		"System admins become admins of the whole cluster, including its other projects, nodes and backups.",
		"Review the rule harbor-admins."}
	sameNames = &topic{Wider,
		"Roles are granted by name: a user, group or project that Pontoon already has, such as admin, is taken for Harbor's.",
		"Check `pontoon user list` and `pontoon project list` before you apply the files."}
	oidcNames = &topic{Wider,
		"Until the credentials are imported, the roles of OIDC users go to whoever logs in with the name in the files.",
		"Import the credentials with Harbor's key file, which ties each name to its OIDC subject."}
	unresolvedUsers = &topic{Wider,
		"These names are unverified: they are taken from Harbor, and may belong to others in Pontoon.",
		"Configure Harbor's identity provider, and repeat the import on a node."}
	unresolvedGroups = &topic{Wider,
		"The names of these LDAP groups are unverified: they are derived from the DNs, and may match another group, or none.",
		"Configure auth.ldap with Harbor's directory, and repeat the import on a node."}
	ldapGroups = &topic{Wider,
		"LDAP groups match by name instead of DN. These names are unique now, but a new group with one of them would get its roles.",
		"Restrict auth.ldap.groups.base to branches in which only admins create groups."}
	nestedGroups = &topic{Wider,
		"The members of nested LDAP groups also get the roles of these groups. Harbor reads only a user's own memberOf.",
		"Review those members, or set auth.ldap.groups.nested to off."}
	adminsReplicate = &topic{Wider,
		"Project admins can start these replication rules. In Harbor, only system admins could.",
		"If a rule needs approval, add 'paused: true' to it: only a registry-wide admin can resume it."}
	groupFilter = &topic{Wider,
		"The OIDC group filter is not imported, so all groups in a token apply.",
		"Remove the members that the filter excluded."}
	allRepositories = &topic{Wider,
		"These apply to all repositories, including those that do not come from Harbor.",
		"If Pontoon has other projects, replace ** with their own projects."}
	firstRun = &topic{Wider,
		"These replication rules first copy all existing tags. Harbor copied only new pushes.",
		"Tags that were pushed to Pontoon can replace newer ones at the target. To review a rule first, add 'paused: true' to it."}
	signatures = &topic{Wider,
		"These projects no longer require signatures. Harbor accepted any signature, and Pontoon needs a signer.",
		"Add the signers and a signature policy with `pontoon policy apply`."}
	pushersPull = &topic{Wider,
		"Accounts that can push get a warning instead of an error when they pull a vulnerable image.",
		"Deploy with accounts that can only pull."}
	unknownSeverity = &topic{Wider,
		"Vulnerabilities of unknown severity no longer prevent pulls.",
		"Find them with `pontoon vulnerability list`."}
	sharedAllowlist = &topic{Wider,
		"The system allowlist applies to all projects, including any with their own allowlist.",
		"To limit an exemption, name it PROJECT/NAME."}
	protectsExisting = &topic{Wider,
		"These immutability rules exclude repositories. They now list all other repositories, and do not cover new ones.",
		"Replace the lists with patterns."}
	unprotected = &topic{Wider,
		"These immutability rules exceed a limit, so their tags are not protected.",
		"Combine the project's rules."}
	defaultQuota = &topic{Wider,
		"New projects get no quota, because Pontoon's default quota would also apply to existing projects without one.",
		"Set a quota for the project '*' with `pontoon quota`."}
)

// Tasks for the operator.
var (
	initialRule = &topic{Action,
		"The access files remove the rule initial, which would give every imported user full access.",
		"Give roles to the users who depend on that rule."}
	wrongLogins = &topic{Action,
		"Harbor serves these public projects despite a wrong login, such as that of a user who has left. Pontoon responds with 401.",
		"Search the log of Harbor's core for 'failed to authenticate', and repair or remove the logins of those clients."}
	largeSet = &topic{Action,
		"These directories have more than 20,000 objects, the limit of one apply.",
		"Apply the files of projects in parts, each with its own --source. Apply retention-inactive.yml before other settings."}
	identityProvider = &topic{Action,
		"The settings of the identity provider are not imported.",
		"Configure the same provider in auth.ldap or auth.oidc. Copy its filters, or Pontoon admits users whom Harbor rejects."}
	ambiguousGuess = &topic{Action,
		"These LDAP groups get no roles, because their names are unverified, and their DNs start with the same name.",
		"Configure auth.ldap with Harbor's directory, and repeat the import on a node."}
	unknownVersion = &topic{Action,
		"The import knows Harbor 2.5 to 2.16. It reads the settings of an unknown version in their oldest, narrowest meaning.",
		"Check the robots and replication rules in the files."}
	chartMuseum = &topic{Action,
		"These projects have Helm charts in ChartMuseum, which are not imported. Pontoon does not serve /chartrepo.",
		"Before the switch, copy each chart with `helm pull` and `helm push`, and change its clients to oci:// URLs."}
	legacyRobot = &topic{Action,
		"These robots are from before Harbor 2.2, and have no secret that can be imported.",
		"Issue new secrets with `pontoon robot rotate`."}
	needsScanner = &topic{Action,
		"These projects deny pulls of unscanned images. Unlike in Harbor, that includes images that cannot be scanned.",
		"Configure scan.scanners, and wait for the scans before the switch."}
	inactiveRetention = &topic{Action,
		"Retention is inactive: the rule harbor-inactive keeps all tags of these projects.",
		"To activate it, remove that rule from settings/retention-inactive.yml. Untagged images need gc.untagged."}
	unscheduledRetention = &topic{Action,
		"The retention rules of these projects have no schedule, so they run only on demand or on the registry-wide schedule.",
		"Keep Harbor's schedules disabled. When you activate the rules, set each schedule with `pontoon retention update`."}
	omitsUntagged = &topic{Action,
		"These replication rules omit untagged images. Harbor also copied images that were pushed only by digest.",
		"Tag the images that the target needs. A rule that pushes also copies pinned images."}
	pushesToHarbor = &topic{Action,
		"These replication rules push to another Harbor, where Pontoon can neither create projects nor delete tags.",
		"Create each new project there before its first push. Remove 'delete: true', and use that Harbor's retention instead."}
	needsCatalog = &topic{Action,
		"These replication rules pull by pattern, which needs /v2/_catalog. Docker Hub denies it, and Harbor serves it only to admins.",
		"Test each with `pontoon replication run`. If it fails, list the repositories in Harbor's filter, as in vendor/{db,web}."}
	lostTags = &topic{Action,
		"Once retention is active, Pontoon would delete these tags, which Harbor would keep.",
		"Add keep rules. Harbor keeps all tags of a retained image, and Pontoon decides for each tag."}
	pullRetention = &topic{Action,
		"The retention rules of these projects keep images by their pulls. Only an import in place carries over Harbor's pulls.",
		"If you copy the images instead, each counts as pulled in Pontoon at its copy. " +
			"Check that the preview of the activation lists none in use."}
	remotePassword = &topic{Action,
		"These remotes need their passwords before the settings can be applied.",
		"Import the credentials with Harbor's key file, or add 'password: {env: NAME}' in settings/registry.yml."}
	ecrLogin = &topic{Action,
		"These remotes log in to ECR with the AWS credentials of the nodes.",
		"Give the nodes access to these registries."}
	verifiesTLS = &topic{Action,
		"Harbor did not verify the TLS certificates of these targets. Pontoon always does.",
		"Add 'ca' to a remote, or add the CA to the system certificates of the nodes."}
	emptyCache = &topic{Action,
		"These proxy projects become caches, which start empty: images that their upstreams have removed are lost.",
		"Save those with `pontoon import registry HARBOR IMAGE --prefix saved`. In a full copy, pass --exclude 'PROJECT/**' for each."}
)

// Objects and settings that are not imported.
var (
	history = &topic{Omitted,
		"Audit logs, pull counts, scan reports, and the schedules of garbage collection and scans.",
		"Keep a dump of Harbor's database. Pontoon has its own schedules."}
	projectCreators = &topic{Omitted,
		"Every user could create projects in Harbor.",
		"To allow that, set projects.creators."}
	invalidProject = &topic{Omitted,
		"Projects whose names are invalid in Pontoon.",
		"Import their images under another name with `pontoon import registry`."}
	aboveLimit = &topic{Omitted,
		"Objects above a limit of Pontoon.",
		"Delete unused ones in Harbor and repeat the import, or combine them."}
	ambiguousName = &topic{Omitted,
		"The roles of different users or groups that would have the same name.",
		"Rename one of them at the identity provider, or exclude it with auth.ldap.groups.base or filter, and repeat the import."}
	notInDirectory = &topic{Omitted,
		"The roles of users and groups that auth.ldap does not find.",
		"If they still exist, correct the bases and filters of auth.ldap, and repeat the import."}
	takenName = &topic{Omitted,
		"The roles of users whose names belong to other users of Pontoon.",
		"Check the name with `pontoon user show`. Once it is free, repeat the import."}
	ignoredRobotProjects = &topic{Omitted,
		"The project permissions of these robots, which Harbor before 2.10 ignores because they also have a system permission.",
		"If a robot needs them, give it a role with `pontoon project member add`."}
	notary = &topic{Omitted,
		"Docker Content Trust signatures, which are in Notary's database.",
		"Sign the images again with cosign or Notation. Clients must unset DOCKER_CONTENT_TRUST."}
	unknownMember = &topic{Omitted,
		"Members whose account or role is unknown or ambiguous, and groups of a former authentication mode, which Harbor ignores.",
		"If a member has access in Harbor, repeat the import, or add the member with `pontoon project member add`."}
	robotLosses = &topic{Omitted,
		"Permissions of robots that fit no role without allowing more.",
		"If a robot needs them, give it a higher role with `pontoon project member add`."}
	disabled = &topic{Omitted,
		"Objects that have no effect in Harbor.",
		"If you need one, enable it in Harbor and repeat the import."}
	invalidExemption = &topic{Omitted,
		"Allowlist entries that are not IDs of vulnerabilities.",
		"Correct them in Harbor and repeat the import."}
	scanning = &topic{Omitted,
		"Scans and SBOM generation on push.",
		"Configure scan.scanners, which scan every push."}
	invalidDescription = &topic{Omitted,
		"Descriptions above 64 KiB, or with a private key.",
		"Set other texts with `pontoon repo update`."}
	labels = &topic{Omitted,
		"Labels.",
		"Use tags or annotations instead."}
	preheating = &topic{Omitted,
		"Preheat providers and their policies.",
		"Use `pontoon preheat` with Pontoon's agents."}
	invalidRetention = &topic{Omitted,
		"Retention policies that cannot be converted. All their tags are kept.",
		"Write rules for `pontoon retention update`."}
	invalidWebhook = &topic{Omitted,
		"Webhooks without a supported event, type or address.",
		"Create others with `pontoon webhook create`."}
	lostEvents = &topic{Omitted,
		"Webhook events that Pontoon does not send.",
		"Use Pontoon's alerts for quotas, replication and failed scans."}
	invalidRemote = &topic{Omitted,
		"Registry endpoints that cannot be converted.",
		"Create them with `pontoon remote create`, with the address and login that docker uses."}
	invalidCache = &topic{Omitted,
		"Caches whose filter or registry cannot be converted, or above the limit of 200. Their members can push instead.",
		"Create them with `pontoon cache create`."}
	cacheSettings = &topic{Omitted,
		"Limits and retention rules of caches.",
		"Set 'bandwidth' or 'requests' on the remote, and 'keep' or 'size' on the cache."}
	invalidReplication = &topic{Omitted,
		"Replication rules that would copy other images than in Harbor.",
		"Simplify them in Harbor and repeat the import, or use `pontoon replication create`."}
)

// Other differences.
var (
	renamed = &topic{Changed,
		"These have other names in Pontoon.",
		"Use the new names in commands and files."}
	memberLosses = &topic{Changed,
		"Only project admins manage retention and immutable tags, delete whole repositories, and list members and robots.",
		"Make the members who need that admins."}
	robotWithDenial = &topic{Changed,
		"These robots have a denial, so their rules list the existing projects instead of all projects.",
		"Add new projects to their rules."}
	copiedAllowlist = &topic{Changed,
		"The system allowlist is copied into the projects whose policies use it, because other projects have their own.",
		"Change these exemptions in each project."}
	exemptionsEnd = &topic{Changed,
		"These allowlists end earlier, because an exemption lasts at most 400 days.",
		"Renew them with `pontoon vulnerability exemption create`."}
	protectsMore = &topic{Changed,
		"These immutability rules protect more tags, because Pontoon cannot express their patterns.",
		"Narrow them in the files if pipelines overwrite such tags."}
	scanEvents = &topic{Changed,
		"SCANNING_COMPLETED is sent for first and requested scans, but not for periodic rescans.",
		"For alerts on rescans, add the action finding.new. For Jenkins, keep only scan.complete."}
	cloudEvents = &topic{Changed,
		"These webhooks get Pontoon's CloudEvents, whose types and data differ from Harbor's.",
		"Update the receivers."}
	flattened = &topic{Changed,
		"These replication rules flatten all levels. They now skip nested repositories.",
		"Add a rule for each nested path."}
)

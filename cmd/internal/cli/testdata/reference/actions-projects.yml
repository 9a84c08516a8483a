project.create: A project was created.
project.update: The description or visibility of a project was changed.
project.delete: A project was deleted.
member.set: A member was added to a project, or got another role.
member.remove: A member was removed from a project.
protection.set: A project's rule for immutable tags was added or replaced.
protection.remove: A project's rule for immutable tags was removed.
robot.update: The role, addresses or description of a project's robot account were changed.

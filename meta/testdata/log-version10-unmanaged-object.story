init version=10
term n=1
change_objects {steps {claims {kind: OBJECT_KIND_QUOTA name: "a"} commands {set_quota {project: "a" quota {tags: 5}}}}}

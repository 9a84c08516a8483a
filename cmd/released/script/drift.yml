projects: [{name: absent}]

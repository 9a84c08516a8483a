--
-- PostgreSQL database dump
--

SET client_encoding = 'UTF8';

COPY public.harbor_user (user_id, username, email, password, realname, comment, deleted, reset_uuid, salt, sysadmin_flag, creation_time, update_time, password_version) FROM stdin;
2	anonymous	\N		anonymous user	anonymous user	t	\N	\N	f	2026-12-29 14:49:30.860302	2026-12-29 14:49:32.408508	sha1
1	admin	\N	0cdbe0831fb8981f45a122febad05981	system admin	admin user	f	\N	nfsCgazqW4XUXNxmGC19teoOUHfNtsvh	t	2026-12-29 14:49:30.860302	2026-12-29 14:49:36.992292	pbkdf2_sha256
3	lena	lena@example.com	c6c8b9be2f8282903aac4212642da989	lena	from LDAP.	f		fg1muqmIi93FW0dMDzc1O3VLwrRl0v7h	f	2026-12-29 14:49:44.537817	2026-12-29 14:49:44.53782	pbkdf2_sha256
4	liam	liam@example.com	93e03af39220832e97c610b3382bc810	liam	from LDAP.	f		nxlFVaarsAhcbHtMa0xJnhSxBeloWoaI	f	2026-12-29 14:49:45.359251	2026-12-29 14:49:45.359254	pbkdf2_sha256
5	lucy	lucy@example.com	322b842f0302a7eaa1d5eb4d3a06e646	lucy	from LDAP.	f		euTBSNQYVYylkbSLzOrm3rGDCpEP7jTn	f	2026-12-29 14:49:45.995934	2026-12-29 14:49:45.995937	pbkdf2_sha256
\.

COPY public.oidc_user (id, user_id, secret, subiss, token, creation_time, update_time) FROM stdin;
\.

COPY public.properties (id, k, v) FROM stdin;
1	skip_audit_log_database	false
2	ldap_uid	uid
3	ldap_url	ldap://127.0.0.1:18091
4	ldap_base_dn	ou=people,dc=example,dc=com
5	ldap_group_admin_dn	cn=registry-admins,ou=groups,dc=example,dc=com
6	ldap_group_attribute_name	cn
7	ldap_search_password	<enc-v1>mf9xQNMFGZjfE1AJIK+U77yRGcaZQWQ2bQ==
8	auth_mode	ldap_auth
9	ldap_group_base_dn	ou=groups,dc=example,dc=com
10	ldap_group_search_filter	objectclass=groupOfNames
11	ldap_group_search_scope	2
12	ldap_scope	2
13	ldap_search_dn	cn=admin,dc=example,dc=com
\.

COPY public.registry (id, name, url, access_key, access_secret, insecure, creation_time, update_time, credential_type, type, description, health, ca_certificate) FROM stdin;
\.

COPY public.robot (id, name, description, project_id, expiresat, disabled, creation_time, update_time, visible, secret, salt, duration, creator_ref, creator_type) FROM stdin;
1	team+ci		2	-1	f	2026-12-29 14:49:43.850369	2026-12-29 14:49:43.850387	t	1bcd121ad98b6fd7a1e53aabcf9e2ab5	LI2DRrgfTZoJ0QfYsjgpbCYpej6LIwSa	-1	1	local
\.

--
-- PostgreSQL database dump complete
--

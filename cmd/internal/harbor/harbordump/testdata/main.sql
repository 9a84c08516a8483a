--
-- PostgreSQL database dump
--

SET client_encoding = 'UTF8';

COPY public.harbor_user (user_id, username, email, password, realname, comment, deleted, reset_uuid, salt, sysadmin_flag, creation_time, update_time, password_version) FROM stdin;
2	anonymous	\N		anonymous user	anonymous user	t	\N	\N	f	2026-12-29 14:49:16.479603	2026-12-29 14:49:17.656297	sha1
1	admin	\N	833ecebdf22bb5bf3d12a785bba7ffe4	system admin	admin user	f	\N	gYey9CwYkjXr0RxUm0TnCllLHsZmCk5L	t	2026-12-29 14:49:16.479603	2026-12-29 14:49:21.47251	pbkdf2_sha256
3	alice	alice@example.com	a63956b1ae7dbea151445c8324dfeece	Alice		f		ggiuITHrOtkpzjSmlSss2qZXFRoMln8x	f	2026-12-29 14:49:47.733965	2026-12-29 14:49:47.733968	pbkdf2_sha256
4	bob	bob@example.com	8a50489375657e442bd1c52be5264b28	Bob	it's\ta \\ test\nline	f		Phml4txMJt2yPXMweWw7iPvffCC8pAyU	f	2026-12-29 14:49:48.353369	2026-12-29 14:49:48.353372	pbkdf2_sha256
5	carol	carol@example.com	841a3b677d8cfb91592c0fd39a28e361	Carol		f		jict2MbcA8FIgDFRfnXYdQ7Wr92kctHX	f	2026-12-29 14:49:49.046281	2026-12-29 14:49:49.046284	pbkdf2_sha256
9	grace	grace@example.com	8c703fb94f76204f4faa843176a7c334	Grace		f		OuRx1AriCVGvmsgvBeY7TSth0gC4amA2	f	2026-12-29 14:49:51.959824	2026-12-29 14:49:51.959827	pbkdf2_sha256
10	Mixed.Case	MixedCase@example.com	c73d258c354fa85b3b25224a38388867	Mixed.Case		f		DF4TrvyfxLciXuV8BhAFRv4Dh4eIdvrO	f	2026-12-29 14:49:52.722488	2026-12-29 14:49:52.722491	pbkdf2_sha256
11	with space	withspace@example.com	3bbbc369c9e6f84af9994c0c12131573	With Space		f		fh7ykv1UDCdi9s4I5zPjbeGki8VHU6bj	f	2026-12-29 14:49:53.419841	2026-12-29 14:49:53.419844	pbkdf2_sha256
12	jürgen	jrgen@example.com	6ac21e5ea9e48c60f83d8be5eca7b876	Jürgen		f		v3E7yykDxwFK5ObItuaD69bh1Bfepd8P	f	2026-12-29 14:49:54.074334	2026-12-29 14:49:54.074337	pbkdf2_sha256
13	pat@example.org	patexampleorg@example.com	4e22d87e698bd1fe127f76c8499925c2	Pat@Example.Org		f		eu3NI5aHgpPSkPCl0NBfgfatSyWxfM1t	f	2026-12-29 14:49:54.760773	2026-12-29 14:49:54.760777	pbkdf2_sha256
8	frank	frank@example.com	33950e368486cb2793f8b3b213e41e4d	Frank		f		QvVgSZTaCwgF3h5mvzkFyRz0nWoMiSdS	t	2026-12-29 14:49:51.335213	2026-12-29 14:49:55.480368	pbkdf2_sha256
14	leaver#14	leaver@example.com#14	12a1b4a3ea2e07255bbf5f97e0079605	Leaver		t		1kbGIa8Fh8mbbBcNCiC3a1P6cn9GvynP	f	2026-12-29 14:49:55.446993	2026-12-29 14:49:56.081004	pbkdf2_sha256
6	dave	dave@example.com	58fe527a1c13ffdcadb1abcfac40cf70	Dave		f		tUWO0TWCxsGBIvhwoNkDeUN1jVX5uQtr	f	2026-12-29 14:49:49.717271	2026-12-29 14:51:05.656361	sha1
7	erin	erin@example.com	33eb9d08795726499781e70fbd529e31	Erin		f		lCLgCebtJ007mbbiAnPIW4TQLIjrqgYa	f	2026-12-29 14:49:50.587717	2026-12-29 14:51:06.572189	sha256
\.

COPY public.oidc_user (id, user_id, secret, subiss, token, creation_time, update_time) FROM stdin;
\.

COPY public.properties (id, k, v) FROM stdin;
1	skip_audit_log_database	false
\.

COPY public.registry (id, name, url, access_key, access_secret, insecure, creation_time, update_time, credential_type, type, description, health, ca_certificate) FROM stdin;
1	upstream	http://127.0.0.1:18092	mirror	<enc-v1>7B3vCh0bOqKwEQP/EvRrbNKPWOnAmeji32bZp9ZN6kaa	f	2026-12-29 14:49:44.060665	2026-12-29 14:49:44.060667	basic	docker-registry	Upstream registry	healthy	
2	DR Site (EU)	http://127.0.0.1:18180	admin	<enc-v1>8cUNBIGZnrT6QSI2gMYouCbf3K1yW8J6VI4F	t	2026-12-29 14:49:46.569909	2026-12-29 14:49:46.569911	basic	harbor		healthy	
3	anonymous	http://127.0.0.1:18280			f	2026-12-29 14:49:46.628977	2026-12-29 14:49:46.628979		harbor		healthy	
\.

COPY public.robot (id, name, description, project_id, expiresat, disabled, creation_time, update_time, visible, secret, salt, duration, creator_ref, creator_type) FROM stdin;
1	team+ci	Builds "team" images	2	-1	f	2026-12-29 14:49:56.161565	2026-12-29 14:49:56.161623	t	c7737cb96ab940316c67f9004d39a52d	v28SxmVDIR366IsLmX3DWPtYfISFe65h	-1	1	local
2	team+pull		2	1806331796	f	2026-12-29 14:49:56.244565	2026-12-29 14:49:56.244645	t	39734a464eed165f0ecf0cf5630e4297	lBZwCnCeRahMAgZ8FlLKPZLilajhq2md	90	1	local
3	team+push-only		2	-1	f	2026-12-29 14:49:56.294613	2026-12-29 14:49:56.29463	t	e99ca7b1b2175ddf734a34562bc7d0bc	lAtkTNVQOU37vvwll6QR5eav6OYtgKs7	-1	1	local
4	team+cleaner		2	-1	f	2026-12-29 14:49:56.338805	2026-12-29 14:49:56.338823	t	a8030153b2375b6c12ccdc7880a08ec4	lAZvqXuCN2hGXq6PH2fdxUOjdGTXvFY8	-1	1	local
5	team+scan-only		2	-1	f	2026-12-29 14:49:56.399739	2026-12-29 14:49:56.399763	t	471e44d493e5db20039bf0df68a6c111	khbClmYlh54VknFkOLMpiPRFBV5PM687	-1	1	local
6	team+full		2	-1	f	2026-12-29 14:49:56.446373	2026-12-29 14:49:56.446395	t	4efbbfce4c5d4b7f44924c5a91537460	HZyISYLMTwCt99CVT2gHAsh0aeESWZ99	-1	1	local
7	team+denied		2	-1	f	2026-12-29 14:49:56.543238	2026-12-29 14:49:56.543264	t	c290cb500e8f14602d587cf573630811	Xy0G6TeywdAGSPWndobI9V6aatXEL2zI	-1	1	local
8	team+disabled		2	-1	t	2026-12-29 14:49:56.577078	2026-12-29 14:49:56.638509	t	8ada4933cf9eadba40fed356b33e3f4e	XUELY24xa2rNy9YphCMTrYhRggQMK3hg	-1	1	local
10	team+chosen		2	-1	f	2026-12-29 14:49:56.772688	2026-12-29 14:49:56.88033	t	47ee1d8ab394f5f44a79d38a4dd8d73e	bOMw8o0E9eFKH6TuyFSLdDNq5eDFMjdv	-1	1	local
11	team+dot.and_under-score		2	2113915796	f	2026-12-29 14:49:56.933551	2026-12-29 14:49:56.933572	t	50a6a10cf8d1067b55b1d856712603bb	plz3865KDBcRBIofGIElMFi8hPPzuiJi	3650	1	local
13	shop+ci		3	-1	f	2026-12-29 14:49:57.033674	2026-12-29 14:49:57.03372	t	65d6a601cb33bcd7c938f1b93da1d840	aGe1DS1ej1Q8gdcQY6R6Y0bdOs88YhXz	-1	1	local
15	data_science.v2+ci		6	-1	f	2026-12-29 14:49:57.147086	2026-12-29 14:49:57.147129	t	d23a14c3d198b3c791f6a05b79b55554	Jka0VdjKsQMD9hsPHER2WPRfcdftJkoh	-1	1	local
16	k8s		0	-1	f	2026-12-29 14:49:57.182153	2026-12-29 14:49:57.182179	t	68e6a75682abab274e7f96da161e0c81	oS1QaqPIVNvzspWOjTBXtzos80BFo5G0	-1	1	local
17	all-push		0	-1	f	2026-12-29 14:49:57.226517	2026-12-29 14:49:57.226542	t	888d9446add078621dbd53b71f4921fb	pDdlrV227Wj67govhKHoNGv4UIiJDnyz	-1	1	local
18	promote		0	1801147797	f	2026-12-29 14:49:57.265685	2026-12-29 14:49:57.265711	t	eb45d86bd944ae0aec1458dd7c6a2643	NZhC9dXA2ymAa6UyOMC0hvdxC35rDf6n	30	1	local
19	push-only		0	-1	f	2026-12-29 14:49:57.341099	2026-12-29 14:49:57.341126	t	c21fcb1c1991d239c100c9dc04544027	uIjqPtEueUdx76xBF9SclF4bD61nCo5R	-1	1	local
20	system-only		0	-1	f	2026-12-29 14:49:57.401459	2026-12-29 14:49:57.401487	t	d5d4aa419b239900a066ec24b7686b6e	rQ2AWKJe4pubGJcCMoNsUJKGGeGIVOFF	-1	1	local
21	alice	same name as a user	0	-1	f	2026-12-29 14:49:57.477824	2026-12-29 14:49:57.477853	t	5b05daf2036ea8de8258a0773b684607	YRhEARdZ3GaoGVctG0Rg9UGfPm2V9bjX	-1	1	local
22	tools		0	-1	f	2026-12-29 14:49:57.520317	2026-12-29 14:49:57.520368	t	31d76a4c39d57859395fc6b786af787d	euIaZouEHHVygW4UEchJyHX7zIMHgrqX	-1	1	local
23	all-but-secure		0	-1	f	2026-12-29 14:49:57.581996	2026-12-29 14:49:57.582024	t	6b3bac8c242c036b368a0f4e6c0888dc	M2ud6mAfRWusOdFswiNemU1QpwrWLaKb	-1	1	local
9	team+expired	expired	2	1790000000	f	2026-12-29 14:49:56.70738	2026-12-29 14:51:04.618308	t	565bdcf5f564efcb70d849341a04a56e	Te7VD76dDRgaqiZkMvVdT73aXdA12yTn	1	1	local
\.

--
-- PostgreSQL database dump complete
--

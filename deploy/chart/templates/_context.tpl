{{/*
Every template begins with `include "predis.load" .`, which validates the values and stores what follows from them in
`$.predis`:

  name         the prefix of all object names
  app          the nodes' label app.kubernetes.io/name
  isStandalone whether the nodes run `predis standalone`
  liveSettings the nodes' ConfigMap as it is before this upgrade
  isConnected  whether `lookup` sees this release, which it never does under `helm template`
  generates    whether the chart generates credentials
  secrets      the names of the Secrets, by purpose
  generated    the purposes whose Secrets the chart generates
  services     which of the console, the trainer and the backup scheduler are enabled
  domain       the domain of the pods' names in this Kubernetes cluster
  advertised   the domain under which the nodes announce themselves
  listen       the address on which all processes listen
  region       this release's entry of region.all
  bootstraps   whether this release creates the cluster
  nodePrefix   what precedes a pod's name in its node's name
*/}}
{{- define "predis.load" -}}
{{- if not (hasKey . "predis") }}
{{- include "predis.fillDefaults" . }}
{{- $_ := set . "predis" (dict "isStandalone" (eq .Values.mode "standalone")) }}
{{- include "predis.loadNames" . }}
{{- include "predis.loadNetwork" . }}
{{- include "predis.loadSecrets" . }}
{{- include "predis.validate" . }}
{{- end }}
{{- end }}

{{/* `helm upgrade --reuse-values` does not supply the defaults of values that an earlier chart lacked. */}}
{{- define "predis.fillDefaults" -}}
{{- $defaults := omit (.Files.Get "defaults.yaml" | fromYaml) "groups" }}
{{- $isIncomplete := false }}
{{- range $key, $_ := $defaults }}
{{- $isIncomplete = or $isIncomplete (not (hasKey $.Values $key)) }}
{{- end }}
{{- if $isIncomplete }}
{{- include "predis.fillMissing" (list .Values $defaults) }}
{{- end }}
{{- end }}

{{- define "predis.fillMissing" -}}
{{- $values := first . }}
{{- range $key, $default := last . }}
{{- if not (hasKey $values $key) }}
{{- $_ := set $values $key $default }}
{{- else if and (kindIs "map" $default) (kindIs "map" (get $values $key)) }}
{{- include "predis.fillMissing" (list (get $values $key) $default) }}
{{- end }}
{{- end }}
{{- end }}

{{- define "predis.loadNames" -}}
{{- $release := .Release }}
{{- $name := $release.Name }}
{{- if .Values.fullnameOverride }}
{{- $name = .Values.fullnameOverride }}
{{- else if .Values.nameOverride }}
{{- $name = print $release.Name "-" .Values.nameOverride }}
{{- else if contains "/charts/" .Template.BasePath }}
{{- /* The release's name belongs to the parent chart, unless an earlier version of this chart has already taken it. */}}
{{- $earlier := lookup "v1" "ConfigMap" $release.Namespace $release.Name }}
{{- if not (dig "data" "PREDIS_FOUNDER" "" $earlier) }}
{{- $name = print $release.Name "-" (regexReplaceAll "([a-z0-9])([A-Z])" .Chart.Name "${1}-${2}" | replace "_" "-" | lower) }}
{{- end }}
{{- end }}
{{- $_ := set .predis "name" $name }}
{{- /* The chart's name is its alias, which tells two copies in one release apart. Earlier versions always used predis. */}}
{{- $_ = set .predis "app" (eq $name $release.Name | ternary "predis" .Chart.Name) }}
{{- $_ = set .predis "liveSettings" (dig "data" dict (lookup "v1" "ConfigMap" $release.Namespace $name)) }}
{{- $_ = set .predis "isConnected" (not (empty .predis.liveSettings)) }}
{{- end }}

{{- define "predis.loadNetwork" -}}
{{- $region := .Values.region }}
{{- $own := get $region.all $region.name | default dict }}
{{- $domain := printf "%s-nodes.%s.svc" .predis.name .Release.Namespace }}
{{- $_ := set .predis "domain" $domain }}
{{- $_ = set .predis "region" $own }}
{{- $_ = set .predis "advertised" (coalesce $own.domain .Values.advertise.domain $domain) }}
{{- $_ = set .predis "bootstraps" (or (not $region.all) (eq $region.name $region.bootstrap)) }}
{{- $_ = set .predis "nodePrefix" (.predis.bootstraps | ternary "" (print $region.name "-")) }}
{{- /* A release that runs on IPv4 stays there, because its machines may have IPv6 turned off. */}}
{{- $isOnIpv4 := hasPrefix "0.0.0.0:" (get .predis.liveSettings "PREDIS_GRPC") }}
{{- $_ = set .predis "listen" (.Values.listenAddress | default ($isOnIpv4 | ternary "0.0.0.0" "[::]")) }}
{{- end }}

{{- define "predis.loadSecrets" -}}
{{- $values := .Values }}
{{- $generates := not $values.adminSha256 }}
{{- $services := list }}
{{- $given := dict "tls" $values.tlsSecret "admin" ($values.auth.adminSecret | default $values.rollout.tokenSecret) }}
{{- if $values.console.enabled }}
{{- $services = append $services "console" }}
{{- $_ := set $given "console" $values.console.tokenSecret }}
{{- end }}
{{- /* A standalone server has a trainer of its own. */}}
{{- if and $values.trainer.enabled (not .predis.isStandalone) }}
{{- $services = append $services "trainer" }}
{{- $_ := set $given "trainer" $values.trainer.secret }}
{{- end }}
{{- if $values.backup.to }}
{{- $services = append $services "backup" }}
{{- $_ := set $given "backup" $values.backup.tokenSecret }}
{{- end }}
{{- if $generates }}
{{- $_ := set $given "app" $values.auth.appSecret }}
{{- $_ = set $given "nodes" "" }}
{{- if not (or $values.tlsSecret $values.tls.issuerRef) }}
{{- $_ = set $given "ca" $values.tls.caSecret }}
{{- end }}
{{- end }}
{{- $secrets := dict }}
{{- $generated := list }}
{{- range $purpose, $name := $given }}
{{- $_ := set $secrets $purpose ($name | default (print ($generates | ternary $.predis.name "predis") "-" $purpose)) }}
{{- if and $generates (not $name) (or (ne $purpose "tls") (hasKey $given "ca")) }}
{{- $generated = append $generated $purpose }}
{{- end }}
{{- end }}
{{- $_ := set .predis "generates" $generates }}
{{- $_ = set .predis "secrets" $secrets }}
{{- $_ = set .predis "generated" $generated }}
{{- $_ = set .predis "services" $services }}
{{- end }}

{{/* The rules that the schema cannot express. */}}
{{- define "predis.validate" -}}
{{- $values := .Values }}
{{- if not (dig $values.founder "nodes" 0 $values.groups) }}
{{- fail "founder must name an entry of groups that has at least one node" }}
{{- end }}
{{- if contains "." .predis.name }}
{{- fail (printf "%s cannot be the name of a Service, because it has a dot: set fullnameOverride" .predis.name) }}
{{- end }}
{{- if has .predis.name $values.service.extraNames }}
{{- fail (printf "service.extraNames must not have %s, which is the name of the main Service" .predis.name) }}
{{- end }}
{{- if and (has "tls" .predis.generated) (lt (include "predis.lifetimeMinutes" . | atoi) (mul 3 1440)) }}
{{- if eq $values.tls.renewSchedule (.Files.Get "defaults.yaml" | fromYaml).tls.renewSchedule }}
{{- fail "a tls.lifetime below 3d needs a more frequent tls.renewSchedule, or the certificate may expire before it is renewed" }}
{{- end }}
{{- end }}
{{- if and .Release.IsInstall (has "admin" .predis.generated) }}
{{- $claim := printf "data-%s-%s-1" .predis.name $values.founder }}
{{- if not (lookup "v1" "Secret" .Release.Namespace .predis.secrets.admin) }}
{{- if lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claim }}
{{- $problem := printf "the volume claim %s is from an earlier release, whose nodes would reject a new admin token" $claim }}
{{- fail (printf "%s: restore the Secret %s, or delete the claims" $problem .predis.secrets.admin) }}
{{- end }}
{{- end }}
{{- end }}
{{- range $suffix := concat (keys $values.groups) .predis.services (has "tls" .predis.generated | ternary (list "renew") list) }}
{{- if gt (len (print $.predis.name "-" $suffix)) 52 }}
{{- fail (printf "%s-%s must have at most 52 characters, or Kubernetes cannot label its pods: set fullnameOverride" $.predis.name $suffix) }}
{{- end }}
{{- end }}
{{- range list "console" "trainer" }}
{{- if hasKey $values.groups . }}
{{- fail "a group cannot be named console or trainer" }}
{{- end }}
{{- end }}
{{- if and $values.backup.to (not .predis.generates) (not $values.backup.tokenSecret) }}
{{- fail "with adminSha256, the chart creates no users: set backup.tokenSecret to a Secret with an admin's token" }}
{{- end }}
{{- if and (get .predis.liveSettings "PREDIS_ADMIN_SHA256") .predis.generates (not $values.auth.adminSecret) }}
{{- fail "this release has its own credentials: keep adminSha256, or set auth.adminSecret to a Secret with an admin's token" }}
{{- end }}
{{- if and .predis.isConnected (eq .predis.isStandalone (hasKey .predis.liveSettings "PREDIS_PROXY_LISTEN")) }}
{{- fail "mode cannot be changed: install another release, and import the keys" }}
{{- end }}
{{- if .predis.isStandalone }}
{{- if or (gt (len $values.groups) 1) $values.region.all (not .predis.generates) }}
{{- fail "standalone mode takes one group, and neither region.all nor adminSha256" }}
{{- end }}
{{- end }}
{{- if and (ne $values.auth.appSecretKey "token") (not $values.auth.appSecret) }}
{{- fail "auth.appSecretKey needs auth.appSecret" }}
{{- end }}
{{- with $values.region.all }}
{{- if not (and (hasKey . $values.region.name) (hasKey . $values.region.bootstrap)) }}
{{- fail "region.name and region.bootstrap must name entries of region.all" }}
{{- end }}
{{- if (get . $values.region.bootstrap).witness }}
{{- fail "region.bootstrap cannot be a witness" }}
{{- end }}
{{- if not $.predis.generates }}
{{- fail "region.all does not work with adminSha256: set auth.adminSecret instead" }}
{{- end }}
{{- if and (not $.predis.bootstraps) (or (has "ca" $.predis.generated) (has "admin" $.predis.generated)) }}
{{- fail "all regions share one CA and one admin: set tls.caSecret and auth.adminSecret to copies of the first region's Secrets" }}
{{- end }}
{{- end }}
{{- end }}

"""Reports a host's certificates and changes of secrets, for ``rayft status`` and the metrics.

A *problem* will lock the host or its clients out unless the operator acts. A *transition* is a step
of a change that the operator has begun. Both are items of SHOW STORAGE INFO, which needs no leader.
"""

from dataclasses import dataclass, field
from typing import Any

from rayft.actors.base import metrics
from rayft.actors.base.certificates import (
    BoltCertificate,
    CertificateFiles,
    Validity,
    bolt_certificate,
)
from rayft.actors.base.errors import RayftError
from rayft.actors.database.rpc import host_secrets
from rayft.actors.database.rpc.host_secrets import OLD_TOKEN_FILE, PLAINTEXT_FILE
from rayft.actors.database.rpc.ray_registry import ray_token, uses_tls

_RESTART = "run rayft restart --rolling"
# The name and the remedy for each kind of certificate.
_CERTIFICATES = {
    "bolt": ("its certificate for clients", "renew it"),
    "host": ("its certificate for other hosts", "renew it"),
    "authority": ("the authority of its certificate for other hosts", "change the authority"),
    "ray": ("the certificate with which its Ray started", _RESTART),
}


@dataclass(slots=True)
class SecretsReport:
    """The state of a host's secrets at the time of day ``now``."""

    now: float
    # Of each certificate: its kind, its expiry in seconds since 1970, and whether that is near.
    certificates: list[list[Any]] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    transitions: list[str] = field(default_factory=list)
    needs_restart: bool = False  # see ``launch/ray_renewal.py``
    start_problem: str = ""  # the first of the problems that would end a start

    def add(self, kind: str, validity: Validity, *, may_warn: bool = True) -> None:
        """Record a certificate's expiry, and a problem if that is near."""
        is_ending = may_warn and validity.is_ending(self.now)
        self.certificates.append([kind, int(validity.expires), is_ending])
        if is_ending:
            name, remedy = _CERTIFICATES[kind]
            self.problems.append(f"{name} {validity.expiry_text(self.now)}: {remedy}")

    def add_unusable(self, reason: object) -> None:
        """Record that a secret is unusable, so that the host could not start again."""
        if text := " ".join(str(reason).split()):
            self.problems.append(f"it could not start again: {text}")
            self.start_problem = self.start_problem or self.problems[-1]

    def storage_items(self) -> list[tuple[str, Any]]:
        rows = [
            metrics.CERTIFICATE_EXPIRY.row(self.certificates),
            metrics.SECRET_PROBLEMS.row(self.problems),
            metrics.SECRET_TRANSITIONS.row(self.transitions),
        ]
        return [(item, value) for item, value in rows if value]


class SecretsWatch:
    """Follows the files of a host's secrets. ``bolt_files`` are those of the gateway."""

    def __init__(self, bolt_files: tuple[str, str]) -> None:
        self._bolt_files = bolt_files
        self._bolt: CertificateFiles[BoltCertificate] | None = None

    def report(self, now: float) -> SecretsReport:
        """Check the host's token and certificates, and return what was found."""
        report = SecretsReport(now)
        for check in (self._check_bolt, _check_token, _check_plaintext, _check_host):
            try:
                check(report)
            except RayftError as error:
                report.add_unusable(error)
        is_locked_out = host_secrets.token_lockout() or host_secrets.tls_lockout()
        report.needs_restart &= not (report.start_problem or is_locked_out)
        return report

    def _check_bolt(self, report: SecretsReport) -> None:
        if all(self._bolt_files):
            self._bolt = self._bolt or bolt_certificate(*self._bolt_files)
            self._bolt.refresh()
            report.add("bolt", self._bolt.loaded.validity)
            if self._bolt.loaded.validity.expires < report.now:
                report.start_problem = report.problems[-1]
            report.add_unusable(self._bolt.problem)


def _check_token(report: SecretsReport) -> None:
    old_token = host_secrets.old_token()
    if lockout := host_secrets.token_lockout():
        report.problems.append(lockout)
    elif old_token and old_token == ray_token().strip():
        report.transitions.append("still uses the old token")
    elif old_token:
        report.transitions.append(f"also accepts the old token ({OLD_TOKEN_FILE})")


def _check_plaintext(report: SecretsReport) -> None:
    if host_secrets.allows_plaintext():
        state = "also talks to hosts without TLS" if uses_tls() else "does not use TLS yet"
        report.transitions.append(f"{state} ({PLAINTEXT_FILE})")
    elif lockout := host_secrets.tls_lockout():
        report.problems.append(lockout)


def _check_host(report: SecretsReport) -> None:
    """Check the certificate for other hosts, and compare it with the one that Ray has loaded."""
    if not (uses_tls() or host_secrets.is_tls_next()) or host_secrets.is_plaintext_next():
        return
    files = host_secrets.certificate_files()
    current = files.newest
    report.add_unusable(files.problem)
    report.add("host", current.validity)
    report.add("authority", current.authority)
    if current.root_count > 1:
        report.transitions.append(f"trusts {current.root_count} certificate authorities")
    if (of_ray := host_secrets.ray_certificate()) is None:
        return
    # The host restarts by itself when the notice begins. The operator hears if it has not.
    is_late = of_ray.validity.expires - report.now < of_ray.validity.notice_seconds / 2
    report.add("ray", of_ray.validity, may_warn=is_late and of_ray.is_superseded(current))
    report.needs_restart = of_ray.needs_restart(files, report.now)
    if of_ray.trusted != current.trusted:
        report.problems.append(f"its Ray has not read the changed authorities: {_RESTART}")
    if current.subject != (running := host_secrets.own_subject()):
        change = f"its new certificate is for {current.subject}, and it still goes by {running}"
        report.problems.append(f"{change}: {_RESTART}")

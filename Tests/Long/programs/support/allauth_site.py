"""An OpenID provider made of django-allauth. Its access tokens are JWTs, and only its userinfo endpoint has the groups.

    allauth_site.py PORT KEY_FILE USER:GROUP,GROUP...

Each password is the name of its user. The public client `cli` gets its code at http://127.0.0.1/done.
"""

import sys
from pathlib import Path

import django
from django.conf import settings
from django.core.management import call_command

port, key_file, *users = sys.argv[1:]
settings.configure(
    SECRET_KEY="only for tests", ALLOWED_HOSTS=["127.0.0.1"], ROOT_URLCONF=__name__,
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "allauth.sqlite"}},
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.sessions", "allauth", "allauth.account",
                    "allauth.idp.oidc"],
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware", "django.contrib.auth.middleware.AuthenticationMiddleware",
                "allauth.account.middleware.AccountMiddleware"],
    TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True,
                "OPTIONS": {"context_processors": ["django.template.context_processors.request"]}}],
    PASSWORD_HASHERS=["django.contrib.auth.hashers.MD5PasswordHasher"],
    LOGGING={"version": 1, "handlers": {"all": {"class": "logging.StreamHandler"}}, "root": {"handlers": ["all"]}},
    IDP_OIDC_PRIVATE_KEY=Path(key_file).read_text(), IDP_OIDC_ACCESS_TOKEN_FORMAT="jwt", IDP_OIDC_ADAPTER=__name__ + ".Adapter")
django.setup()

# These need the settings.
from allauth.idp.oidc.adapter import DefaultOIDCAdapter  # noqa: E402
from allauth.idp.oidc.models import Client  # noqa: E402
from django.contrib.auth.models import Group, User  # noqa: E402
from django.urls import include, path  # noqa: E402

urlpatterns = [path("accounts/", include("allauth.urls")), path("", include("allauth.idp.urls"))]


class Adapter(DefaultOIDCAdapter):
    def get_claims(self, purpose, user, client, scopes, **options):
        claims = super().get_claims(purpose, user, client, scopes, **options)
        if purpose == "userinfo" and "groups" in scopes:
            claims["groups"] = [group.name for group in user.groups.all()]
        return claims


call_command("migrate", verbosity=0)
for name, groups in (user.split(":") for user in users):
    User.objects.create_user(name, password=name).groups.set(Group.objects.get_or_create(name=group)[0] for group in groups.split(","))
Client.objects.create(id="cli", name="cli", type="public", scopes="openid\ngroups", redirect_uris="http://127.0.0.1/done", skip_consent=True)
call_command("runserver", "127.0.0.1:" + port, use_reloader=False, skip_checks=True)

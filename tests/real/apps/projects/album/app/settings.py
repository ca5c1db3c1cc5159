SECRET_KEY = "made-up"
ALLOWED_HOSTS = ["*"]
INSTALLED_APPS = ["photos"]
ROOT_URLCONF = "photos.site"
_SERVER = {"HOST": "db", "NAME": "postgres", "USER": "postgres", "PASSWORD": "made-up"}
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", **_SERVER}}
